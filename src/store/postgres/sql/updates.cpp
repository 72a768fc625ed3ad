// The SQL for writes by a claim's owner, which apply only while its fencing token matches the record, and for deletions
// by an operator.

#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

/// Returns a condition that is true if the row `r` matches the fencing token `n` and is in one of `states`.
std::string fencing_condition(const char* states) {
    return std::string("r.owner = n.owner AND (n.attempt = 0 OR r.attempt = n.attempt) AND r.state IN (")
        .append(states)
        .append(")");
}

/// Returns the CTE `owned`, which locks the rows that match their fencing tokens, in ID order. $1, $2 and $3 are the
/// IDs, owners and attempts. `condition` may refer to the clock `c`. `extra_columns` selects the new values from the
/// parameter arrays, because Citus terminates the session if an UPDATE subscripts an array itself.
///
/// Locking first accounts for about a third of the cost of a write, but is necessary. Otherwise the planner uses a hash
/// join on small tables, which locks rows in table order and deadlocks with statements that lock in ID order.
std::string owned_rows_cte(const PgSql& sql, PartitionId partition, const char* states, const char* lock,
                           const char* condition = "true", const std::string& extra_columns = {}) {
    return ", owned AS MATERIALIZED (SELECT r.id, " + std::string(sql.row_locator()) +
           ", r.owner, r.expires_at, n.ordinal, c.now" + extra_columns + " FROM clock c, " +
           batch_rows({{"owner", "$2::bytea[]"}, {"attempt", "$3::int4[]"}}) + " JOIN " + sql.records(partition) +
           " r ON r.id = n.id WHERE " + condition + " AND " + fencing_condition(states) + " ORDER BY r.id" +
           sql.lock(lock, "r") + ")";
}

/// Returns a WHERE clause that matches the rows in `owned` and checks their owner and state again.
std::string where_still_owned(const PgSql& sql, const char* states) {
    return " WHERE " + std::string(sql.matches_locator()) + " AND r.owner = h.owner AND r.state IN (" + states + ")";
}

/// Returns an UPDATE of the owned rows. Use it only for the current partition.
std::string update_in_place(const PgSql& sql, PartitionId partition, const std::string& changes) {
    return " UPDATE " + sql.records(partition) + " r SET " + changes + " FROM owned h" + where_still_owned(sql, "0") +
           " RETURNING r.id";
}

/// Returns a statement that updates rows of an older partition by moving them to the current one. Older partitions are
/// never updated in place, so one scan finds all their live records. `columns` lists the new values in record_columns()
/// order and may refer to the old row `g`.
std::string update_by_moving(const PgSql& sql, PartitionId partition, const std::string& columns) {
    return ", deleted AS (DELETE FROM " + sql.records(partition) + " r USING owned h" + where_still_owned(sql, "0") +
           " RETURNING r.*) INSERT INTO " + sql.records(sql.partitions().current) + " AS r (" + record_columns() +
           ") SELECT " + columns + " FROM deleted g JOIN owned h ON h.id = g.id RETURNING r.id";
}

/// Returns a CTE that deletes the stored requests of the records in the CTE `source`.
std::string delete_requests_cte(const PgSql& sql, const char* source, WithRequest with_request) {
    if (with_request == WithRequest::no) return {};
    return ", deleted_requests AS (DELETE FROM " + sql.table("requests") + " q USING " + source +
           " s WHERE q.id = s.id RETURNING q.id)";
}

}  // namespace

std::string complete_sql(const PgSql& sql, PartitionId partition, WithRequest with_request) {
    // A response is inserted only if its record was completed, and always into the same partition as the record.
    const auto current = sql.partitions().current;
    constexpr const char* outcome =
        ", ($4::int2[])[n.ordinal] AS state, ($5::text[])[n.ordinal] AS reason, ($6::int4[])[n.ordinal] AS chunks,"
        " ($7::int8[])[n.ordinal] AS body_bytes,"
        " CASE ($11::int2[])[n.ordinal] WHEN 1 THEN r.owner ELSE ''::bytea END AS committed_owner";
    auto text = sql.rotation_guard_clock("$10") + owned_rows_cte(sql, partition, "0, 1",
                                                                 partition == current ? "NO KEY UPDATE" : "UPDATE",
                                                                 "c.is_current", outcome);
    if (partition == current) {
        text += ", done AS (UPDATE " + sql.records(partition) +
                " r SET state = h.state, completed_at = h.now, reason = h.reason, chunks = h.chunks,"
                " body_bytes = h.body_bytes, committed_owner = h.committed_owner FROM owned h" +
                where_still_owned(sql, "0, 1") + " RETURNING r.id, r.owner, h.ordinal)";
    } else {
        text += ", deleted AS (DELETE FROM " + sql.records(partition) + " r USING owned h" +
                where_still_owned(sql, "0, 1") + " RETURNING r.*), moved AS (INSERT INTO " + sql.records(current) +
                " (" + record_columns() +
                ", committed_owner)"
                " SELECT g.created_at, g.lease_until, g.expires_at, g.remembered_until, g.due_at, h.now, h.body_bytes,"
                " g.attempt, h.chunks, h.state, g.id, g.owner, g.fingerprint, g.route, h.reason, g.trace_id,"
                " h.committed_owner"
                " FROM deleted g JOIN owned h ON h.id = g.id), done AS (SELECT g.id, g.owner, h.ordinal FROM deleted g "
                "JOIN owned h"
                " ON h.id = g.id)";
    }
    return text + ", stored AS (INSERT INTO " + sql.responses(current) +
           " (owner, id, head, body) SELECT d.owner, d.id, ($8::bytea[])[d.ordinal], ($9::bytea[])[d.ordinal] FROM "
           "done d"
           " WHERE ($8::bytea[])[d.ordinal] IS NOT NULL RETURNING id)" +
           delete_requests_cte(sql, "done", with_request) + " SELECT id FROM done";
}

std::string release_sql(const PgSql& sql, PartitionId partition, WithRequest with_request) {
    return sql.write_clock() + owned_rows_cte(sql, partition, "0, 1", "UPDATE") + ", deleted AS (DELETE FROM " +
           sql.records(partition) + " r USING owned h" + where_still_owned(sql, "0, 1") +
           " RETURNING r.id), deleted_chunks AS (DELETE FROM " + sql.table("chunks") +
           " c USING deleted g WHERE c.id = g.id RETURNING c.id)" + delete_requests_cte(sql, "deleted", with_request) +
           " SELECT id FROM deleted";
}

std::string mark_unknown_sql(const PgSql& sql, PartitionId partition) {
    constexpr const char* changes =
        ", ($4::text[])[n.ordinal] AS reason, coalesce(($6::bytea[])[n.ordinal], r.owner) AS new_owner,"
        " coalesce(($7::int4[])[n.ordinal], r.attempt) AS attempt";
    const auto clock =
        sql.rotation_guard_clock("$5") + owned_rows_cte(sql, partition, "0", "UPDATE", "c.is_current", changes);
    if (partition == sql.partitions().current) {
        return clock + update_in_place(sql, partition,
                                       "state = 1, reason = h.reason, lease_until = h.now, owner = h.new_owner,"
                                       " attempt = h.attempt");
    }
    return clock +
           update_by_moving(
               sql, partition,
               "g.created_at, h.now, g.expires_at, g.remembered_until, g.due_at, g.completed_at, g.body_bytes,"
               " h.attempt, g.chunks, 1::int2, g.id, h.new_owner, g.fingerprint, g.route, h.reason, g.trace_id");
}

std::string renew_sql(const PgSql& sql, PartitionId partition) {
    const auto lease = ", c.now + " + interval_from_ms("($4::int8[])[n.ordinal]") + " AS lease_until";
    const auto clock =
        sql.rotation_guard_clock("$5") + owned_rows_cte(sql, partition, "0", "UPDATE", "c.is_current", lease);
    if (partition == sql.partitions().current)
        return clock + update_in_place(sql, partition, "lease_until = h.lease_until");
    return clock +
           update_by_moving(
               sql, partition,
               "g.created_at, h.lease_until, g.expires_at, g.remembered_until, g.due_at, g.completed_at, g.body_bytes,"
               " g.attempt, g.chunks, g.state, g.id, g.owner, g.fingerprint, g.route, g.reason, g.trace_id");
}

std::string put_chunk_sql(const PgSql& sql, PartitionId partition) {
    // The row lock prevents the record from being deleted until the chunk is committed.
    return sql.write_clock() + owned_rows_cte(sql, partition, "0, 1", "KEY SHARE") + " INSERT INTO " +
           sql.table("chunks") +
           " AS c (id, owner, piece, bytes, due_at) SELECT h.id, h.owner, ($4::int4[])[h.ordinal],"
           " ($5::bytea[])[h.ordinal], h.expires_at FROM owned h"
           " ON CONFLICT (id, owner, piece) DO UPDATE SET bytes = excluded.bytes RETURNING c.id";
}

std::string delete_record_sql(const PgSql& sql) {
    // A single statement makes the deletion and its invalidation atomic. $4 lists the IDs to skip if they await
    // delivery.
    const auto response_match = sql.partitions().rotates() ? "p.owner = g.owner AND p.id = g.id" : "p.id = g.id";
    auto text = sql.rotation_guard_clock("$3");
    text.append(", waiting AS MATERIALIZED (SELECT q.id, q.created_at FROM ").append(sql.table("requests"));
    text.append(" q WHERE q.id = ANY ($4::bytea[]) AND NOT q.given_up)");
    std::string matched;
    std::string deleted;
    for (const auto partition : sql.live()) {
        const auto number = std::to_string(partition);
        text.append(", candidates_")
            .append(number)
            .append(" AS MATERIALIZED (SELECT r.id, ")
            .append(is_running("r", "c.now"));
        text.append(" AS running, r.state IN (0, 1) AND q.id IS NOT NULL AS pending FROM clock c, ");
        text.append(sql.records(partition))
            .append(" r LEFT JOIN waiting q ON q.id = r.id AND q.created_at = r.created_at");
        text.append(" WHERE c.is_current AND r.id = ANY ($1::bytea[]) ORDER BY r.id").append(sql.lock("UPDATE", "r"));
        text.append("), deleted_").append(number);
        text.append(" AS (DELETE FROM ").append(sql.records(partition)).append(" r USING candidates_").append(number);
        text.append(" m, clock c WHERE r.id = m.id AND NOT m.running AND NOT m.pending AND NOT ");
        text.append(is_running("r", "c.now")).append(" RETURNING r.id, r.owner), deleted_responses_").append(number);
        text.append(" AS (DELETE FROM ").append(sql.responses(partition)).append(" p USING deleted_").append(number);
        text.append(" g WHERE ").append(response_match).append(" RETURNING p.id)");
        const char* separator = matched.empty() ? "" : " UNION ALL ";
        matched.append(separator).append("SELECT id, running, pending FROM candidates_").append(number);
        deleted.append(separator).append("SELECT id FROM deleted_").append(number);
    }
    for (const char* table : {"chunks", "requests", "checkpoints"}) {
        text.append(", ").append(table).append(" AS (DELETE FROM ").append(sql.table(table));
        text.append(" c WHERE c.id = ANY (ARRAY(").append(deleted).append(")) RETURNING c.id)");
    }
    text.append(", invalidated AS (INSERT INTO ").append(sql.table("withdrawn"));
    text.append(
        " AS w (id, at, reason) SELECT n.id, c.now, n.reason FROM clock c,"
        " unnest($1::bytea[], $2::text[]) AS n(id, reason) WHERE c.is_current AND NOT EXISTS (SELECT FROM (");
    text.append(matched).append(
        ") m WHERE m.id = n.id AND (m.running OR m.pending)) ORDER BY n.id ON CONFLICT (id) DO UPDATE SET"
        " at = greatest(excluded.at, (w.at AT TIME ZONE 'UTC' + interval '1 millisecond') AT TIME ZONE 'UTC'),"
        " reason = excluded.reason RETURNING w.id, w.at) SELECT id, at FROM invalidated UNION ALL SELECT m.id, NULL "
        "FROM (");
    return text.append(matched).append(") m WHERE m.pending");
}

std::string drop_old_chunks_sql(const PgSql& sql) {
    // This statement runs after the claim has committed, when another attempt may already own the record. It checks the
    // owner again to avoid deleting that attempt's chunks.
    //
    // With several partitions, the responses of previous owners are not deleted here, because they are not indexed by
    // record ID. They are removed when their partition is truncated.
    const auto delete_for_other_owners = [&](const std::string& table) {
        return "DELETE FROM " + table +
               " c USING unnest($1::bytea[], $2::bytea[]) AS n(id, owner) WHERE c.id = n.id AND c.owner <> n.owner"
               " AND EXISTS (SELECT FROM " +
               sql.records(sql.partitions().current) + " r WHERE r.id = n.id AND r.owner = n.owner)";
    };
    auto delete_chunks = delete_for_other_owners(sql.table("chunks"));
    if (sql.partitions().rotates()) return delete_chunks;
    return "WITH deleted_chunks AS (" + delete_chunks + " RETURNING c.id) " +
           delete_for_other_owners(sql.responses(sql.partitions().current));
}

}  // namespace oncegate::store
