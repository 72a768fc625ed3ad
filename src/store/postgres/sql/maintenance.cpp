// The SQL of upkeep: removing what has expired, carrying what is alive out of older generations, and counting.

#include "store/backend.hpp"
#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

/// The pages from $2 up to, and without, $3. Read in their order, they cost a walk over the table.
constexpr const char* in_these_pages = "r.ctid >= format('(%s,0)', $2)::tid AND r.ctid < format('(%s,0)', $3)::tid";

/// The clock's time where an index is to be searched by it: a join would walk the index and ask each row.
constexpr const char* by_now = "(SELECT now FROM clock)";

std::string is_past(const PgSql& sql, const std::string& now) {
    return "NOT " + is_running("r", now) + " AND " + is_expired("r", now) + " AND NOT " + awaits_delivery(sql, "r");
}

/// The records to look at, which pieces of theirs go in this step, and which of them go themselves: none while there
/// are more pieces than that, then those that had none, up to the bound of their bodies' bytes.
std::string reap_plan_sql(const PgSql& sql, PartitionId slot) {
    const auto pieces_max = std::to_string(reap_chunks_max);
    return sql.changing_clock() + ", due AS MATERIALIZED (SELECT r.id, r.due_at, " + purge_at("r") +
           " > c.now AS remembered,"
           " CASE WHEN r.chunks = 0 THEN r.body_bytes ELSE 0 END AS bytes FROM " +
           sql.records(slot) + " r, clock c WHERE r.due_at <= " + by_now + " AND " + is_past(sql, "c.now") +
           " ORDER BY r.due_at LIMIT $1::int8), doomed AS MATERIALIZED (SELECT id, owner, piece FROM " +
           sql.table("chunks") + " WHERE id = ANY (ARRAY(SELECT id FROM due)) LIMIT " + pieces_max +
           "), whole AS (SELECT d.id, d.remembered, sum(d.bytes) OVER (ORDER BY d.due_at, d.id) - d.bytes AS before"
           " FROM due d WHERE (SELECT count(*) FROM doomed) < " +
           pieces_max +
           " AND d.id <> ALL (ARRAY(SELECT id FROM doomed))), gone AS MATERIALIZED (SELECT id, remembered FROM whole "
           "WHERE before < " +
           std::to_string(reap_bytes_max) + ")";
}

/// Some of the notes that nobody asks for any more.
std::string forget_notes_sql(const PgSql& sql) {
    return "old_notes AS MATERIALIZED (SELECT id, at FROM " + sql.table("withdrawn") + " WHERE at <= " + by_now +
           " - " + interval_of(std::to_string(invalidation_window.count())) +
           " ORDER BY at LIMIT 500), notes AS (DELETE FROM " + sql.table("withdrawn") +
           " w WHERE w.id = ANY (ARRAY(SELECT id FROM old_notes)) AND w.at <= " + by_now + " - " +
           interval_of(std::to_string(invalidation_window.count())) + " RETURNING w.id)";
}

/// What is kept beside records goes after them, a few at a time.
std::string forget_what_expired_sql(const PgSql& sql) {
    const std::string now = by_now;
    // What a new life of the key wrote there meanwhile is not due: the change asks that again.
    const auto some = [&](const char* table, const std::string& due, const std::string& life) {
        return std::string(", old_") + table + " AS (DELETE FROM " + sql.table(table) + " k WHERE k." + due +
               " AND k.id IN (SELECT q.id FROM " + sql.table(table) + " q WHERE q." + due + " AND NOT EXISTS " + life +
               " LIMIT " + std::to_string(reap_chunks_max) + ") RETURNING k.id)";
    };
    return some("requests", "due_at <= " + now, record_of_life(sql, "q", now, kept_waiting)) +
           some("checkpoints", "expires_at <= " + now, record_of_life(sql, "q", now));
}

/// What becomes of a record that is carried: the same, or the tombstone of one that is past its expiry.
std::string moved_row() {
    const auto kept = [](const std::string& column, const std::string& buried) {
        return "CASE WHEN m.alive THEN g." + column + " ELSE " + buried + " END";
    };
    const auto forgotten = purge_at("g");
    return "g.created_at, g.lease_until, g.expires_at, " + kept("remembered_until", forgotten) + ", " +
           kept("due_at", forgotten) + ", " + kept("completed_at", "NULL") + ", " + kept("body_bytes", "0") +
           ", g.attempt, " + kept("chunks", "0") + ", " + kept("state", "4") +
           ", g.id, g.owner, g.fingerprint, g.route, " + kept("reason", "''") + ", g.trace_id, g.committed_owner";
}

}  // namespace

std::string reap_sql(const PgSql& sql) {
    // What somebody has taken or prolonged in between is left: each change asks its conditions again.
    const auto slot = sql.partitions().current;
    const auto due = is_past(sql, "c.now");
    return reap_plan_sql(sql, slot) + ", buried AS (UPDATE " + sql.records(slot) +
           " r SET state = 4, due_at = " + purge_at("r") + ", remembered_until = " + purge_at("r") +
           ", completed_at = NULL, reason = '', chunks = 0, body_bytes = 0"
           " FROM gone g, clock c WHERE g.remembered AND r.id = g.id AND " +
           due + " RETURNING r.id), removed AS (DELETE FROM " + sql.records(slot) +
           " r USING gone g, clock c WHERE NOT g.remembered AND r.id = g.id AND " + due +
           " RETURNING r.id), answers AS (DELETE FROM " + sql.responses(slot) +
           " p USING gone g WHERE p.id = g.id RETURNING p.id), pieces AS (DELETE FROM " + sql.table("chunks") +
           " p USING doomed x WHERE p.id = x.id AND p.owner = x.owner AND p.piece = x.piece RETURNING p.id), " +
           forget_notes_sql(sql) + forget_what_expired_sql(sql) +
           " SELECT g.records, g.records < d.records OR d.records = $1 FROM (SELECT count(*) AS records FROM gone) g,"
           " (SELECT count(*) AS records FROM due) d";
}

std::string reap_chunks_sql(const PgSql& sql) {
    return sql.changing_clock() + ", doomed AS MATERIALIZED (SELECT p.id, p.owner, p.piece FROM " +
           sql.table("chunks") + " p WHERE p.due_at <= " + by_now + " AND NOT " + is_needed(sql, "p", by_now) +
           " ORDER BY p.due_at LIMIT " + std::to_string(reap_chunks_max) +
           " FOR UPDATE OF p SKIP LOCKED), pieces AS (DELETE FROM " + sql.table("chunks") +
           " p USING doomed x WHERE p.id = x.id AND p.owner = x.owner AND p.piece = x.piece RETURNING p.id), " +
           forget_notes_sql(sql) + forget_what_expired_sql(sql) + " SELECT count(*) FROM doomed";
}

std::string move_live_rows_sql(const PgSql& sql, PartitionId slot) {
    const auto current = sql.partitions().current;
    const std::string alive =
        "(" + is_running("r", "c.now") + " OR " + expiry_of("r") + " > c.now OR " + awaits_delivery(sql, "r") + ")";
    return sql.gated_clock("$1") + ", met AS MATERIALIZED (SELECT r.id, " + alive + " AS alive FROM clock c, " +
           sql.records(slot) + " r WHERE c.open AND " + in_these_pages + " AND (" + alive + " OR " + purge_at("r") +
           " > c.now) ORDER BY r.id FOR UPDATE OF r), gone AS (DELETE FROM " + sql.records(slot) +
           " r USING met m WHERE r.id = m.id RETURNING r.*), answers AS (INSERT INTO " + sql.responses(current) +
           " SELECT p.* FROM gone g JOIN met m ON m.id = g.id AND m.alive JOIN " + sql.responses(slot) +
           " p ON p.owner = g.owner AND p.id = g.id WHERE g.state = 2), carried AS (INSERT INTO " +
           sql.records(current) + " (" + record_columns() + ", committed_owner) SELECT " + moved_row() +
           " FROM gone g JOIN met m ON m.id = g.id) SELECT c.open, (SELECT count(*) FROM " + sql.records(slot) +
           " r WHERE " + in_these_pages + " AND r.state <> 4 AND NOT " + alive +
           "), (SELECT count(*) FROM met m WHERE m.alive) FROM clock c";
}

std::string sample_sql(const PgSql& sql, PartitionId slot) {
    const auto pages = "(pg_relation_size('" + sql.records(slot) + "') / current_setting('block_size')::int8)";
    const auto count = [](const std::string& what) {
        return "count(*) FILTER (WHERE r.id IS NOT NULL AND " + what + ")";
    };
    const auto waits = waits_to_be_sent(sql, "r");
    const std::string past = "NOT " + is_running("r", "c.now") + " AND " + expiry_of("r") + " <= c.now";
    const std::string lives = "NOT " + is_running("r", "c.now") + " AND " + expiry_of("r") + " > c.now AND r.state";
    return sql.reading_clock() + " SELECT g.number, g.slot, (extract(epoch FROM c.now - g.opened_at) * 1000)::int8, " +
           pages +
           ", coalesce(percentile_disc(0.9) WITHIN GROUP (ORDER BY"
           " (extract(epoch FROM r.expires_at - r.created_at) * 1000)::int8), 0), " +
           count("(" + is_running("r", "c.now") + " OR " + lives + " IN (0, 1) AND " + waits + ")") + ", " +
           count(lives + " IN (0, 1) AND NOT " + waits) + ", " + count(lives + " = 2") + ", " + count(lives + " = 3") +
           ", " + count(past + " AND " + purge_at("r") + " > c.now") + ", " +
           count(past + " AND " + purge_at("r") + " <= c.now") + " FROM clock c JOIN " + sql.table("generations") +
           " g ON g.slot = " + std::to_string(slot) + " AND g.number > 0 LEFT JOIN " + sql.records(slot) +
           " r TABLESAMPLE SYSTEM ((SELECT least(100.0, 100.0 * " + std::to_string(sample_pages) + " / greatest(1, " +
           pages + ")))) ON true GROUP BY g.number, g.slot, c.now, g.opened_at";
}

std::string count_open_sql(const PgSql& sql, PartitionId slot) {
    return sql.reading_clock() + " SELECT count(*), count(*) FILTER (WHERE NOT " + is_running("r", "c.now") +
           " AND NOT " + waits_to_be_sent(sql, "r") + ") FROM clock c, " + sql.records(slot) +
           " r WHERE r.ctid >= format('(%s,0)', $1::int8)::tid AND r.ctid < format('(%s,0)', $2::int8)::tid"
           " AND r.state IN (0, 1) AND NOT (" +
           is_past(sql, "c.now") + ")";
}

std::string become_leader_sql(const PgSql& sql) {
    return "UPDATE " + sql.table("keeper") + " SET name = $1, until = " + sql.now() +
           " + interval '10 seconds' WHERE one AND (name = $1 OR until <= " + sql.now() + ") RETURNING " + sql.now();
}

}  // namespace oncegate::store
