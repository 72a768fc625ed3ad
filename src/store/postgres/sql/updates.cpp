// The SQL by which owners change their records, and operators take them away.

#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

/// Whether the row still carries the hold `n`, and is in one of the `states`.
std::string carries(const char* states) {
    return std::string("r.owner = n.owner AND (n.attempt = 0 OR r.attempt = n.attempt) AND r.state IN (")
        .append(states)
        .append(")");
}

/// A CTE that locks the rows which still carry their hold, in the order of their ids. `$1`, `$2`, `$3`: ids, owners,
/// attempts. `condition` is one of the clock `c`; `also` are further columns, from what the batch brings, which a
/// change takes as they are: Citus ends its session when a change reads an array itself.
///
/// Locking first costs a third of a change, and is needed: left to itself the planner joins small tables by hash, which
/// takes rows in the table's order and deadlocks with others that take them in the order of their ids (tests/store
/// shows it).
std::string held(const PgSql& sql, PartitionId slot, const char* states, const char* lock,
                 const char* condition = "true", const std::string& also = {}) {
    return ", held AS MATERIALIZED (SELECT r.id, " + std::string(sql.place_of_row()) +
           ", r.owner, r.expires_at, n.place, c.now" + also + " FROM clock c, " +
           batch_rows({{"owner", "$2::bytea[]"}, {"attempt", "$3::int4[]"}}) + " JOIN " + sql.records(slot) +
           " r ON r.id = n.id WHERE " + condition + " AND " + carries(states) + " ORDER BY r.id" + sql.lock(lock, "r") +
           ")";
}

/// The rows `r` that `held` found, as the change meets them.
std::string still_held(const PgSql& sql, const char* states) {
    return " WHERE " + std::string(sql.is_that_row()) + " AND r.owner = h.owner AND r.state IN (" + states + ")";
}

/// The row `r` changed where it is, when that is the current generation.
std::string change_in_place(const PgSql& sql, PartitionId slot, const std::string& changes) {
    return " UPDATE " + sql.records(slot) + " r SET " + changes + " FROM held h" + still_held(sql, "0") +
           " RETURNING r.id";
}

/// The row of an older generation changed by moving it to the current one: nothing in an older one changes but by
/// leaving it, so whoever has walked through one has seen all of it. `columns` are those of record_columns as they are
/// to be, of the old row `g`.
std::string change_by_moving(const PgSql& sql, PartitionId slot, const std::string& columns) {
    return ", gone AS (DELETE FROM " + sql.records(slot) + " r USING held h" + still_held(sql, "0") +
           " RETURNING r.*) INSERT INTO " + sql.records(sql.partitions().current) + " AS r (" + record_columns() +
           ") SELECT " + columns + " FROM gone g JOIN held h ON h.id = g.id RETURNING r.id";
}

/// A CTE that takes away the requests of the records that the CTE `settled` has.
std::string without_request(const PgSql& sql, const char* settled, WithRequest with_request) {
    if (with_request == WithRequest::no) return {};
    return ", sent AS (DELETE FROM " + sql.table("requests") + " q USING " + settled +
           " s WHERE q.id = s.id RETURNING q.id)";
}

}  // namespace

std::string complete_sql(const PgSql& sql, PartitionId slot, WithRequest with_request) {
    // A response is stored for a record that was completed, and for no other, and in the slot where that lies.
    const auto current = sql.partitions().current;
    constexpr const char* outcome =
        ", ($4::int2[])[n.place] AS state, ($5::text[])[n.place] AS reason, ($6::int4[])[n.place] AS chunks,"
        " ($7::int8[])[n.place] AS body_bytes,"
        " CASE ($11::int2[])[n.place] WHEN 1 THEN r.owner ELSE ''::bytea END AS committed_owner";
    auto text = sql.gated_clock("$10") +
                held(sql, slot, "0, 1", slot == current ? "NO KEY UPDATE" : "UPDATE", "c.open", outcome);
    if (slot == current) {
        text += ", done AS (UPDATE " + sql.records(slot) +
                " r SET state = h.state, completed_at = h.now, reason = h.reason, chunks = h.chunks,"
                " body_bytes = h.body_bytes, committed_owner = h.committed_owner FROM held h" +
                still_held(sql, "0, 1") + " RETURNING r.id, r.owner, h.place)";
    } else {
        text +=
            ", gone AS (DELETE FROM " + sql.records(slot) + " r USING held h" + still_held(sql, "0, 1") +
            " RETURNING r.*), moved AS (INSERT INTO " + sql.records(current) + " (" + record_columns() +
            ", committed_owner)"
            " SELECT g.created_at, g.lease_until, g.expires_at, g.remembered_until, g.due_at, h.now, h.body_bytes,"
            " g.attempt, h.chunks, h.state, g.id, g.owner, g.fingerprint, g.route, h.reason, g.trace_id,"
            " h.committed_owner"
            " FROM gone g JOIN held h ON h.id = g.id), done AS (SELECT g.id, g.owner, h.place FROM gone g JOIN held h"
            " ON h.id = g.id)";
    }
    return text + ", stored AS (INSERT INTO " + sql.responses(current) +
           " (owner, id, head, body) SELECT d.owner, d.id, ($8::bytea[])[d.place], ($9::bytea[])[d.place] FROM done d"
           " WHERE ($8::bytea[])[d.place] IS NOT NULL RETURNING id)" +
           without_request(sql, "done", with_request) + " SELECT id FROM done";
}

std::string release_sql(const PgSql& sql, PartitionId slot, WithRequest with_request) {
    return sql.changing_clock() + held(sql, slot, "0, 1", "UPDATE") + ", gone AS (DELETE FROM " + sql.records(slot) +
           " r USING held h" + still_held(sql, "0, 1") + " RETURNING r.id), pieces AS (DELETE FROM " +
           sql.table("chunks") + " c USING gone g WHERE c.id = g.id RETURNING c.id)" +
           without_request(sql, "gone", with_request) + " SELECT id FROM gone";
}

std::string mark_unknown_sql(const PgSql& sql, PartitionId slot) {
    constexpr const char* changes =
        ", ($4::text[])[n.place] AS reason, coalesce(($6::bytea[])[n.place], r.owner) AS left_to,"
        " coalesce(($7::int4[])[n.place], r.attempt) AS attempt";
    const auto clock = sql.gated_clock("$5") + held(sql, slot, "0", "UPDATE", "c.open", changes);
    if (slot == sql.partitions().current) {
        return clock + change_in_place(sql, slot,
                                       "state = 1, reason = h.reason, lease_until = h.now, owner = h.left_to,"
                                       " attempt = h.attempt");
    }
    return clock + change_by_moving(
                       sql, slot,
                       "g.created_at, h.now, g.expires_at, g.remembered_until, g.due_at, g.completed_at, g.body_bytes,"
                       " h.attempt, g.chunks, 1::int2, g.id, h.left_to, g.fingerprint, g.route, h.reason, g.trace_id");
}

std::string renew_sql(const PgSql& sql, PartitionId slot) {
    const auto lease = ", c.now + " + interval_of("($4::int8[])[n.place]") + " AS lease_until";
    const auto clock = sql.gated_clock("$5") + held(sql, slot, "0", "UPDATE", "c.open", lease);
    if (slot == sql.partitions().current) return clock + change_in_place(sql, slot, "lease_until = h.lease_until");
    return clock +
           change_by_moving(
               sql, slot,
               "g.created_at, h.lease_until, g.expires_at, g.remembered_until, g.due_at, g.completed_at, g.body_bytes,"
               " g.attempt, g.chunks, g.state, g.id, g.owner, g.fingerprint, g.route, g.reason, g.trace_id");
}

std::string put_chunk_sql(const PgSql& sql, PartitionId slot) {
    // The lock keeps the record from being removed before its piece is in.
    return sql.changing_clock() + held(sql, slot, "0, 1", "KEY SHARE") + " INSERT INTO " + sql.table("chunks") +
           " AS c (id, owner, piece, bytes, due_at) SELECT h.id, h.owner, ($4::int4[])[h.place],"
           " ($5::bytea[])[h.place], h.expires_at FROM held h"
           " ON CONFLICT (id, owner, piece) DO UPDATE SET bytes = excluded.bytes RETURNING c.id";
}

std::string delete_record_sql(const PgSql& sql) {
    // The note is there when the record is gone, and not before: one statement, one commit. $4: the ids that are spared
    // while their requests wait.
    const auto answers = sql.partitions().rotates() ? "p.owner = g.owner AND p.id = g.id" : "p.id = g.id";
    auto text = sql.gated_clock("$3");
    text.append(", waiting AS MATERIALIZED (SELECT q.id, q.created_at FROM ").append(sql.table("requests"));
    text.append(" q WHERE q.id = ANY ($4::bytea[]) AND NOT q.given_up)");
    std::string met;
    std::string gone;
    for (const auto slot : sql.live()) {
        const auto number = std::to_string(slot);
        text.append(", met_").append(number).append(" AS MATERIALIZED (SELECT r.id, ").append(is_running("r", "c.now"));
        text.append(" AS running, r.state IN (0, 1) AND q.id IS NOT NULL AS waits FROM clock c, ");
        text.append(sql.records(slot)).append(" r LEFT JOIN waiting q ON q.id = r.id AND q.created_at = r.created_at");
        text.append(" WHERE c.open AND r.id = ANY ($1::bytea[]) ORDER BY r.id").append(sql.lock("UPDATE", "r"));
        text.append("), gone_").append(number);
        text.append(" AS (DELETE FROM ").append(sql.records(slot)).append(" r USING met_").append(number);
        text.append(" m, clock c WHERE r.id = m.id AND NOT m.running AND NOT m.waits AND NOT ");
        text.append(is_running("r", "c.now")).append(" RETURNING r.id, r.owner), answers_").append(number);
        text.append(" AS (DELETE FROM ").append(sql.responses(slot)).append(" p USING gone_").append(number);
        text.append(" g WHERE ").append(answers).append(" RETURNING p.id)");
        const char* joint = met.empty() ? "" : " UNION ALL ";
        met.append(joint).append("SELECT id, running, waits FROM met_").append(number);
        gone.append(joint).append("SELECT id FROM gone_").append(number);
    }
    for (const char* table : {"chunks", "requests", "checkpoints"}) {
        text.append(", ").append(table).append(" AS (DELETE FROM ").append(sql.table(table));
        text.append(" c WHERE c.id = ANY (ARRAY(").append(gone).append(")) RETURNING c.id)");
    }
    text.append(", noted AS (INSERT INTO ").append(sql.table("withdrawn"));
    text.append(
        " AS w (id, at, reason) SELECT n.id, c.now, n.reason FROM clock c,"
        " unnest($1::bytea[], $2::text[]) AS n(id, reason) WHERE c.open AND NOT EXISTS (SELECT FROM (");
    text.append(met).append(
        ") m WHERE m.id = n.id AND (m.running OR m.waits)) ORDER BY n.id ON CONFLICT (id) DO UPDATE SET"
        " at = greatest(excluded.at, (w.at AT TIME ZONE 'UTC' + interval '1 millisecond') AT TIME ZONE 'UTC'),"
        " reason = excluded.reason RETURNING w.id, w.at) SELECT id, at FROM noted UNION ALL SELECT m.id, NULL FROM (");
    return text.append(met).append(") m WHERE m.waits");
}

std::string drop_old_chunks_sql(const PgSql& sql) {
    // In a transaction after the claim's: by now the record may be a newer owner's, whose pieces must stay. Old
    // responses lie where no index finds them by id when they are to go with their slot.
    const auto of_others = [&](const std::string& table) {
        return "DELETE FROM " + table +
               " c USING unnest($1::bytea[], $2::bytea[]) AS n(id, owner) WHERE c.id = n.id AND c.owner <> n.owner"
               " AND EXISTS (SELECT FROM " +
               sql.records(sql.partitions().current) + " r WHERE r.id = n.id AND r.owner = n.owner)";
    };
    auto pieces = of_others(sql.table("chunks"));
    if (sql.partitions().rotates()) return pieces;
    return "WITH pieces AS (" + pieces + " RETURNING c.id) " + of_others(sql.responses(sql.partitions().current));
}

}  // namespace oncegate::store
