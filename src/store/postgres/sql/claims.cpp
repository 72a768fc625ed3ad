// The SQL of claims: of keys that are new, and of records that are there and may be taken.

#include <utility>

#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

std::string claims() {
    return batch_rows({{"owner", "$2::bytea[]"},
                       {"route", "$3::text[]"},
                       {"fingerprint", "$4::bytea[]"},
                       {"lease_ms", "$5::int8[]"},
                       {"ttl_ms", "$6::int8[]"},
                       {"tombstone_ms", "$7::int8[]"},
                       {"rules", "$8::int2[]"},
                       {"trace_id", "$10::text[]"}});
}

/// The requests of a batch, beside claims().
std::string requests() {
    return batch_rows({{"head", "$11::bytea[]"},
                       {"body", "$12::bytea[]"},
                       {"after_ms", "$13::int8[]"},
                       {"entity", "$14::bytea[]"},
                       {"sequence", "$15::bytea[]"},
                       {"acknowledged", "$16::int2[]"}});
}

/// `claimed`, a statement that returns what claims return, with the requests of those whose key begins a life. One that
/// goes on has its request since the first attempt.
std::string with_requests(const PgSql& sql, const std::string& before, const std::string& claimed) {
    return before + ", ours AS (" + claimed + "), kept AS (INSERT INTO " + sql.table("requests") +
           " AS q (id, created_at, due_at, entity, sequence, head, body, acknowledged)"
           " SELECT o.id, o.created_at, o.created_at + " +
           interval_of("n.after_ms") + ", n.entity, n.sequence, n.head, n.body, n.acknowledged = 1 FROM ours o JOIN " +
           requests() +
           " ON n.id = o.id WHERE o.attempt = 1 ORDER BY o.id ON CONFLICT (id) DO UPDATE SET"
           " created_at = excluded.created_at, due_at = excluded.due_at, tries = 0, given_up = false, reason = '',"
           " entity = excluded.entity, sequence = excluded.sequence, head = excluded.head, body = excluded.body,"
           " acknowledged = excluded.acknowledged, maybe_executed = false, missing_route_count = 0"
           " RETURNING q.id)"
           " SELECT id, attempt, created_at FROM ours";
}

std::string put_together(const PgSql& sql, const std::string& before, const std::string& claimed,
                         WithRequest with_request) {
    return with_request == WithRequest::yes ? with_requests(sql, before, claimed) : before + " " + claimed;
}

constexpr const char* number = "$9";

/// Until when what a claim takes is held, lives and is remembered.
std::string until() {
    return "c.now + " + interval_of("n.lease_ms") + " AS lease_until, c.now + " + interval_of("n.ttl_ms") +
           " AS expires_at, c.now + " + interval_of("(n.ttl_ms + n.tombstone_ms)") + " AS remembered_until, ";
}

/// The value of a column for a new life when `reborn`, else what the life that goes on already has.
std::string unless_reborn(const std::string& reborn, const std::string& fresh, const std::string& kept) {
    return "CASE WHEN " + reborn + " THEN " + fresh + " ELSE " + kept + " END";
}

/// What a claim `n` makes of the row `old` that it takes (in the order of record_columns); `h` says when, whether a new
/// life begins, and until when.
std::string taken_row(const std::string& old) {
    return unless_reborn("h.reborn", "h.now", old + ".created_at") + ", h.lease_until, " +
           unless_reborn("h.reborn", "h.expires_at", old + ".expires_at") + ", " +
           unless_reborn("h.reborn", "h.remembered_until", old + ".remembered_until") + ", " +
           unless_reborn("h.reborn", "h.expires_at", old + ".due_at") + ", NULL::timestamptz, 0::int8, " +
           unless_reborn("h.reborn", "1", old + ".attempt + 1") + ", 0, 0::int2, " + old +
           ".id, n.owner, n.fingerprint, " + unless_reborn("h.reborn", "n.route", old + ".route") + ", '', n.trace_id";
}

}  // namespace

std::string claim_sql(const PgSql& sql, WithRequest with_request) {
    // Keys that are there already cost a look at an index and nothing else: nothing is locked, written or flushed for
    // them. What is to be said of them is decided by what `lookup` finds.
    const auto& older = sql.partitions().older;
    std::string known;
    for (const auto slot : older)
        known.append(known.empty() ? "" : " UNION ALL ")
            .append("SELECT id FROM ")
            .append(sql.records(slot))
            .append(" WHERE id = ANY ($1::bytea[])");
    auto before = sql.gated_clock(number);
    if (!older.empty()) before.append(", known AS MATERIALIZED (").append(known).append(")");
    std::string text = "INSERT INTO ";
    text.append(sql.records(sql.partitions().current)).append(" AS r (").append(record_columns());
    text.append(") SELECT c.now, c.now + ").append(interval_of("n.lease_ms"));
    text.append(", c.now + ").append(interval_of("n.ttl_ms"));
    text.append(", c.now + ").append(interval_of("(n.ttl_ms + n.tombstone_ms)"));
    text.append(", c.now + ").append(interval_of("n.ttl_ms"));
    text.append(", NULL, 0, 1, 0, 0, n.id, n.owner, n.fingerprint, n.route, '', n.trace_id FROM clock c, ")
        .append(claims());
    text.append(" WHERE c.open");
    if (!older.empty()) text.append(" AND NOT EXISTS (SELECT FROM known k WHERE k.id = n.id)");
    text.append(" ORDER BY n.id ON CONFLICT (id) DO NOTHING RETURNING r.id, r.attempt, r.created_at");
    return put_together(sql, before, text, with_request);
}

std::string take_sql(const PgSql& sql, PartitionId slot, WithRequest with_request) {
    const bool keeps = sql.partitions().rotates();  // as awaits_delivery() says
    const auto* waits =
        keeps ? "(r.state IN (0, 1) AND (r.id, r.created_at) IN (SELECT w.id, w.created_at FROM waiting w))" : "false";
    const auto taken_at = [&](const char* now) {
        const auto expired = "(" + is_expired("r", now) + " AND NOT " + waits + ")";
        return std::pair(expired, takes("r", expired, "n.rules", "n.fingerprint", now));
    };
    auto before = sql.gated_clock(number);
    // Asked by itself: asked of each record the planner takes it for so dear that it would rather read whole tables.
    if (keeps)
        before.append(", waiting AS MATERIALIZED (SELECT q.id, q.created_at FROM ")
            .append(sql.table("requests"))
            .append(" q WHERE q.id = ANY ($1::bytea[]) AND ")
            .append(kept_waiting)
            .append(")");
    before.append(", ripe AS MATERIALIZED (SELECT r.id, n.place, c.now, ").append(until());
    const auto [expired, takes_now] = taken_at("c.now");
    before.append(expired).append(" AS reborn FROM clock c, ").append(claims());
    before.append(" JOIN ").append(sql.records(slot)).append(" r ON r.id = n.id WHERE c.open AND ");
    before.append(takes_now).append(" ORDER BY r.id").append(sql.lock("UPDATE", "r")).append(")");
    std::string text;
    if (slot == sql.partitions().current) {
        text.append("UPDATE ").append(sql.records(slot)).append(" r SET (").append(record_columns()).append(") = (");
        text.append(taken_row("r")).append(") FROM ripe h JOIN ").append(claims());
        text.append(" ON n.place = h.place WHERE r.id = h.id AND ");
        text.append(taken_at("h.now").second).append(" RETURNING r.id, r.attempt, r.created_at");
        return put_together(sql, before, text, with_request);
    }
    before.append(", gone AS (DELETE FROM ").append(sql.records(slot));
    before.append(" r USING ripe h WHERE r.id = h.id RETURNING r.*)");
    text.append("INSERT INTO ").append(sql.records(sql.partitions().current)).append(" AS r (");
    text.append(record_columns()).append(") SELECT ").append(taken_row("g"));
    text.append(" FROM gone g JOIN ripe h ON h.id = g.id JOIN ").append(claims());
    text.append(" ON n.place = h.place RETURNING r.id, r.attempt, r.created_at");
    return put_together(sql, before, text, with_request);
}

}  // namespace oncegate::store
