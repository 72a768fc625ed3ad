// The SQL for claiming new keys and reclaiming expired or `unknown` records.

#include <utility>

#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

std::string claim_rows() {
    return batch_rows({{"owner", "$2::bytea[]"},
                       {"route", "$3::text[]"},
                       {"fingerprint", "$4::bytea[]"},
                       {"lease_ms", "$5::int8[]"},
                       {"ttl_ms", "$6::int8[]"},
                       {"tombstone_ms", "$7::int8[]"},
                       {"rules", "$8::int2[]"},
                       {"trace_id", "$10::text[]"}});
}

/// Returns a subquery over the stored requests of a batch. Its parameters follow those of claim_rows().
std::string request_rows() {
    return batch_rows({{"head", "$11::bytea[]"},
                       {"body", "$12::bytea[]"},
                       {"after_ms", "$13::int8[]"},
                       {"entity", "$14::bytea[]"},
                       {"sequence", "$15::bytea[]"},
                       {"acknowledged", "$16::int2[]"}});
}

/// Extends a claim statement to also store requests, as described at Claim::request.
/// `statement` must return the columns in claim_column.
std::string with_requests(const PgSql& sql, const std::string& ctes, const std::string& statement) {
    // The delivery status is reset only if the existing request belongs to an earlier use of the key.
    std::string status;
    for (const char* column : {"due_at", "tries", "given_up", "reason", "maybe_executed", "missing_route_count"}) {
        status.append(", ").append(column).append(" = CASE q.created_at WHEN excluded.created_at THEN q.");
        status.append(column).append(" ELSE excluded.").append(column).append(" END");
    }
    return ctes + ", claimed AS (" + statement + "), stored_requests AS (INSERT INTO " + sql.table("requests") +
           " AS q (id, created_at, due_at, entity, sequence, head, body, acknowledged)"
           " SELECT o.id, o.created_at, o.created_at + " +
           interval_from_ms("n.after_ms") +
           ", n.entity, n.sequence, n.head, n.body, n.acknowledged = 1 FROM claimed o JOIN " + request_rows() +
           " ON n.id = o.id WHERE o.attempt = 1 OR n.acknowledged = 1 ORDER BY o.id ON CONFLICT (id) DO UPDATE SET"
           " created_at = excluded.created_at,"
           " entity = excluded.entity, sequence = excluded.sequence, head = excluded.head, body = excluded.body,"
           " acknowledged = excluded.acknowledged" +
           status +
           " RETURNING q.id)"
           " SELECT id, attempt, created_at FROM claimed";
}

std::string build_claim_statement(const PgSql& sql, const std::string& ctes, const std::string& statement,
                                  WithRequest with_request) {
    return with_request == WithRequest::yes ? with_requests(sql, ctes, statement) : ctes + " " + statement;
}

constexpr const char* sequence_parameter = "$9";

/// Returns the select list for the end times of a claim's lease, TTL and tombstone period.
std::string deadline_columns() {
    return "c.now + " + interval_from_ms("n.lease_ms") + " AS lease_until, c.now + " + interval_from_ms("n.ttl_ms") +
           " AS expires_at, c.now + " + interval_from_ms("(n.ttl_ms + n.tombstone_ms)") + " AS remembered_until, ";
}

std::string case_when(const std::string& condition, const std::string& if_true, const std::string& if_false) {
    return "CASE WHEN " + condition + " THEN " + if_true + " ELSE " + if_false + " END";
}

/// Returns the new column values, in record_columns() order, for an existing row that is claimed again. An expired row
/// restarts as a new record at attempt 1; any other row advances to its next attempt.
///
/// `old` is the alias of the existing row. The enclosing statement must also define `n` (the claim's parameters) and
/// `h` (the new timestamps and the `expired` flag).
std::string reclaimed_row(const std::string& old) {
    return case_when("h.expired", "h.now", old + ".created_at") + ", h.lease_until, " +
           case_when("h.expired", "h.expires_at", old + ".expires_at") + ", " +
           case_when("h.expired", "h.remembered_until", old + ".remembered_until") + ", " +
           case_when("h.expired", "h.expires_at", old + ".due_at") + ", NULL::timestamptz, 0::int8, " +
           case_when("h.expired", "1", old + ".attempt + 1") + ", 0, 0::int2, " + old +
           ".id, n.owner, n.fingerprint, " + case_when("h.expired", "n.route", old + ".route") + ", '', n.trace_id";
}

}  // namespace

std::string claim_sql(const PgSql& sql, WithRequest with_request) {
    // An existing key costs only an index lookup, with no row lock, write or WAL flush. A separate `lookup` statement
    // then determines the result for that key.
    const auto& older = sql.partitions().older;
    std::string existing;
    for (const auto partition : older)
        existing.append(existing.empty() ? "" : " UNION ALL ")
            .append("SELECT id FROM ")
            .append(sql.records(partition))
            .append(" WHERE id = ANY ($1::bytea[])");
    auto ctes = sql.rotation_guard_clock(sequence_parameter);
    if (!older.empty()) ctes.append(", existing AS MATERIALIZED (").append(existing).append(")");
    std::string text = "INSERT INTO ";
    text.append(sql.records(sql.partitions().current)).append(" AS r (").append(record_columns());
    text.append(") SELECT c.now, c.now + ").append(interval_from_ms("n.lease_ms"));
    text.append(", c.now + ").append(interval_from_ms("n.ttl_ms"));
    text.append(", c.now + ").append(interval_from_ms("(n.ttl_ms + n.tombstone_ms)"));
    text.append(", c.now + ").append(interval_from_ms("n.ttl_ms"));
    text.append(", NULL, 0, 1, 0, 0, n.id, n.owner, n.fingerprint, n.route, '', n.trace_id FROM clock c, ")
        .append(claim_rows());
    text.append(" WHERE c.is_current");
    if (!older.empty()) text.append(" AND NOT EXISTS (SELECT FROM existing k WHERE k.id = n.id)");
    text.append(" ORDER BY n.id ON CONFLICT (id) DO NOTHING RETURNING r.id, r.attempt, r.created_at");
    return build_claim_statement(sql, ctes, text, with_request);
}

std::string reclaim_sql(const PgSql& sql, PartitionId partition, WithRequest with_request) {
    const bool stores_requests = sql.partitions().rotates();  // See awaits_delivery().
    const auto* is_pending =
        stores_requests ? "(r.state IN (0, 1) AND (r.id, r.created_at) IN (SELECT w.id, w.created_at FROM waiting w))"
                        : "false";
    const auto conditions_at = [&](const char* now) {
        const auto expired = "(" + is_expired("r", now) + " AND NOT " + is_pending + ")";
        return std::pair(expired, is_claimable("r", expired, "n.rules", "n.fingerprint", now));
    };
    auto ctes = sql.rotation_guard_clock(sequence_parameter);
    // Find the stored requests that await delivery in a separate CTE. With a correlated subquery, the planner would
    // overestimate the cost and scan whole tables.
    if (stores_requests)
        ctes.append(", waiting AS MATERIALIZED (SELECT q.id, q.created_at FROM ")
            .append(sql.table("requests"))
            .append(" q WHERE q.id = ANY ($1::bytea[]) AND ")
            .append(acknowledged_and_pending)
            .append(")");
    ctes.append(", claimable AS MATERIALIZED (SELECT r.id, n.ordinal, c.now, ").append(deadline_columns());
    const auto [expired, claimable] = conditions_at("c.now");
    ctes.append(expired).append(" AS expired FROM clock c, ").append(claim_rows());
    ctes.append(" JOIN ").append(sql.records(partition)).append(" r ON r.id = n.id WHERE c.is_current AND ");
    ctes.append(claimable).append(" ORDER BY r.id").append(sql.lock("UPDATE", "r")).append(")");
    std::string text;
    if (partition == sql.partitions().current) {
        text.append("UPDATE ")
            .append(sql.records(partition))
            .append(" r SET (")
            .append(record_columns())
            .append(") = (");
        text.append(reclaimed_row("r")).append(") FROM claimable h JOIN ").append(claim_rows());
        text.append(" ON n.ordinal = h.ordinal WHERE r.id = h.id AND ");
        text.append(conditions_at("h.now").second).append(" RETURNING r.id, r.attempt, r.created_at");
        return build_claim_statement(sql, ctes, text, with_request);
    }
    ctes.append(", deleted AS (DELETE FROM ").append(sql.records(partition));
    ctes.append(" r USING claimable h WHERE r.id = h.id RETURNING r.*)");
    text.append("INSERT INTO ").append(sql.records(sql.partitions().current)).append(" AS r (");
    text.append(record_columns()).append(") SELECT ").append(reclaimed_row("g"));
    text.append(" FROM deleted g JOIN claimable h ON h.id = g.id JOIN ").append(claim_rows());
    text.append(" ON n.ordinal = h.ordinal RETURNING r.id, r.attempt, r.created_at");
    return build_claim_statement(sql, ctes, text, with_request);
}

}  // namespace oncegate::store
