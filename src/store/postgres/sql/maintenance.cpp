// The SQL for maintenance: deleting expired data, moving live records out of older partitions, and counting records.

#include "store/backend.hpp"
#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

/// Selects the heap pages from $2 (inclusive) to $3 (exclusive). Reading consecutive ranges costs one table scan in
/// total.
constexpr const char* in_page_range = "r.ctid >= format('(%s,0)', $2)::tid AND r.ctid < format('(%s,0)', $3)::tid";

/// The current time as a scalar subquery, which can bound an index scan. A join with `clock` would filter every row.
constexpr const char* now_subquery = "(SELECT now FROM clock)";

std::string is_reapable(const PgSql& sql, const std::string& now) {
    return "NOT " + is_running("r", now) + " AND " + is_expired("r", now) + " AND NOT " + awaits_delivery(sql, "r");
}

/// Returns the CTEs that choose what one reap step deletes. `expired_chunks` holds up to reap_chunks_max body chunks of
/// expired records. `selected` holds expired records that have no chunks left, up to reap_bytes_max of body data.
/// `selected` is empty if the chunk limit was reached, because any record might then have further chunks.
std::string reap_plan_sql(const PgSql& sql, PartitionId partition) {
    const auto chunks_max = std::to_string(reap_chunks_max);
    return sql.write_clock() + ", due AS MATERIALIZED (SELECT r.id, r.due_at, " + purge_at("r") +
           " > c.now AS needs_tombstone,"
           " CASE WHEN r.chunks = 0 THEN r.body_bytes ELSE 0 END AS bytes FROM " +
           sql.records(partition) + " r, clock c WHERE r.due_at <= " + now_subquery + " AND " +
           is_reapable(sql, "c.now") +
           " ORDER BY r.due_at LIMIT $1::int8), expired_chunks AS MATERIALIZED (SELECT id, owner, piece FROM " +
           sql.table("chunks") + " WHERE id = ANY (ARRAY(SELECT id FROM due)) LIMIT " + chunks_max +
           "), without_chunks AS (SELECT d.id, d.needs_tombstone, sum(d.bytes) OVER (ORDER BY d.due_at, d.id) - "
           "d.bytes AS preceding_bytes"
           " FROM due d WHERE (SELECT count(*) FROM expired_chunks) < " +
           chunks_max +
           " AND d.id <> ALL (ARRAY(SELECT id FROM expired_chunks))), selected AS MATERIALIZED (SELECT id, "
           "needs_tombstone FROM without_chunks "
           "WHERE preceding_bytes < " +
           std::to_string(reap_bytes_max) + ")";
}

/// Returns CTEs that delete a limited number of invalidations older than invalidation_window.
std::string delete_old_invalidations_sql(const PgSql& sql) {
    return "old_invalidations AS MATERIALIZED (SELECT id, at FROM " + sql.table("withdrawn") +
           " WHERE at <= " + now_subquery + " - " + interval_from_ms(std::to_string(invalidation_window.count())) +
           " ORDER BY at LIMIT 500), deleted_invalidations AS (DELETE FROM " + sql.table("withdrawn") +
           " w WHERE w.id = ANY (ARRAY(SELECT id FROM old_invalidations)) AND w.at <= " + now_subquery + " - " +
           interval_from_ms(std::to_string(invalidation_window.count())) + " RETURNING w.id)";
}

/// Returns CTEs that delete a limited number of stored requests and checkpoints whose records have expired.
std::string delete_orphans_sql(const PgSql& sql) {
    const std::string now = now_subquery;
    // The DELETE checks the due time again, because a new claim for the key may have replaced the row concurrently.
    const auto delete_from = [&](const char* table, const std::string& due, const std::string& parent) {
        return std::string(", old_") + table + " AS (DELETE FROM " + sql.table(table) + " k WHERE k." + due +
               " AND k.id IN (SELECT q.id FROM " + sql.table(table) + " q WHERE q." + due + " AND NOT EXISTS " +
               parent + " LIMIT " + std::to_string(reap_chunks_max) + ") RETURNING k.id)";
    };
    return delete_from("requests", "due_at <= " + now, parent_record(sql, "q", now, acknowledged_and_pending)) +
           delete_from("checkpoints", "expires_at <= " + now, parent_record(sql, "q", now));
}

/// Returns the select list for copying a record from an older partition to the current one. An unexpired record is
/// copied unchanged. An expired record becomes a tombstone, which only marks its key as used.
std::string moved_row() {
    const auto live_or = [](const std::string& column, const std::string& tombstone_value) {
        return "CASE WHEN m.alive THEN g." + column + " ELSE " + tombstone_value + " END";
    };
    const auto purge_time = purge_at("g");
    return "g.created_at, g.lease_until, g.expires_at, " + live_or("remembered_until", purge_time) + ", " +
           live_or("due_at", purge_time) + ", " + live_or("completed_at", "NULL") + ", " + live_or("body_bytes", "0") +
           ", g.attempt, " + live_or("chunks", "0") + ", " + live_or("state", "4") +
           ", g.id, g.owner, g.fingerprint, g.route, " + live_or("reason", "''") + ", g.trace_id, g.committed_owner";
}

}  // namespace

std::string reap_sql(const PgSql& sql) {
    // The UPDATE and DELETE of records each check expiry again, so that they skip a record that was claimed again or
    // had its lease renewed after it was selected.
    const auto partition = sql.partitions().current;
    const auto due = is_reapable(sql, "c.now");
    return reap_plan_sql(sql, partition) + ", tombstoned AS (UPDATE " + sql.records(partition) +
           " r SET state = 4, due_at = " + purge_at("r") + ", remembered_until = " + purge_at("r") +
           ", completed_at = NULL, reason = '', chunks = 0, body_bytes = 0"
           " FROM selected g, clock c WHERE g.needs_tombstone AND r.id = g.id AND " +
           due + " RETURNING r.id), removed AS (DELETE FROM " + sql.records(partition) +
           " r USING selected g, clock c WHERE NOT g.needs_tombstone AND r.id = g.id AND " + due +
           " RETURNING r.id), deleted_responses AS (DELETE FROM " + sql.responses(partition) +
           " p USING selected g WHERE p.id = g.id RETURNING p.id), deleted_chunks AS (DELETE FROM " +
           sql.table("chunks") +
           " p USING expired_chunks x WHERE p.id = x.id AND p.owner = x.owner AND p.piece = x.piece RETURNING p.id), " +
           delete_old_invalidations_sql(sql) + delete_orphans_sql(sql) +
           " SELECT g.records, g.records < d.records OR d.records = $1 FROM (SELECT count(*) AS records FROM selected) "
           "g,"
           " (SELECT count(*) AS records FROM due) d";
}

std::string reap_chunks_sql(const PgSql& sql) {
    return sql.write_clock() + ", expired_chunks AS MATERIALIZED (SELECT p.id, p.owner, p.piece FROM " +
           sql.table("chunks") + " p WHERE p.due_at <= " + now_subquery + " AND NOT " +
           is_chunk_needed(sql, "p", now_subquery) + " ORDER BY p.due_at LIMIT " + std::to_string(reap_chunks_max) +
           " FOR UPDATE OF p SKIP LOCKED), deleted_chunks AS (DELETE FROM " + sql.table("chunks") +
           " p USING expired_chunks x WHERE p.id = x.id AND p.owner = x.owner AND p.piece = x.piece RETURNING p.id), " +
           delete_old_invalidations_sql(sql) + delete_orphans_sql(sql) + " SELECT count(*) FROM expired_chunks";
}

std::string move_live_rows_sql(const PgSql& sql, PartitionId partition) {
    const auto current = sql.partitions().current;
    const std::string alive =
        "(" + is_running("r", "c.now") + " OR " + expiry_time("r") + " > c.now OR " + awaits_delivery(sql, "r") + ")";
    return sql.rotation_guard_clock("$1") + ", candidates AS MATERIALIZED (SELECT r.id, " + alive +
           " AS alive FROM clock c, " + sql.records(partition) + " r WHERE c.is_current AND " + in_page_range +
           " AND (" + alive + " OR " + purge_at("r") +
           " > c.now) ORDER BY r.id FOR UPDATE OF r), deleted AS (DELETE FROM " + sql.records(partition) +
           " r USING candidates m WHERE r.id = m.id RETURNING r.*), moved_responses AS (INSERT INTO " +
           sql.responses(current) + " SELECT p.* FROM deleted g JOIN candidates m ON m.id = g.id AND m.alive JOIN " +
           sql.responses(partition) +
           " p ON p.owner = g.owner AND p.id = g.id WHERE g.state = 2), moved AS (INSERT INTO " + sql.records(current) +
           " (" + record_columns() + ", committed_owner) SELECT " + moved_row() +
           " FROM deleted g JOIN candidates m ON m.id = g.id) SELECT c.is_current, (SELECT count(*) FROM " +
           sql.records(partition) + " r WHERE " + in_page_range + " AND r.state <> 4 AND NOT " + alive +
           "), (SELECT count(*) FROM candidates m WHERE m.alive) FROM clock c";
}

std::string sample_sql(const PgSql& sql, PartitionId partition) {
    const auto pages = "(pg_relation_size('" + sql.records(partition) + "') / current_setting('block_size')::int8)";
    const auto count = [](const std::string& condition) {
        return "count(*) FILTER (WHERE r.id IS NOT NULL AND " + condition + ")";
    };
    const auto pending = has_pending_request(sql, "r");
    const std::string expired = "NOT " + is_running("r", "c.now") + " AND " + expiry_time("r") + " <= c.now";
    const std::string live_state =
        "NOT " + is_running("r", "c.now") + " AND " + expiry_time("r") + " > c.now AND r.state";
    return sql.read_clock() + " SELECT g.number, g.slot, (extract(epoch FROM c.now - g.opened_at) * 1000)::int8, " +
           pages +
           ", coalesce(percentile_disc(0.9) WITHIN GROUP (ORDER BY"
           " (extract(epoch FROM r.expires_at - r.created_at) * 1000)::int8), 0), " +
           count("(" + is_running("r", "c.now") + " OR " + live_state + " IN (0, 1) AND " + pending + ")") + ", " +
           count(live_state + " IN (0, 1) AND NOT " + pending) + ", " + count(live_state + " = 2") + ", " +
           count(live_state + " = 3") + ", " + count(expired + " AND " + purge_at("r") + " > c.now") + ", " +
           count(expired + " AND " + purge_at("r") + " <= c.now") + " FROM clock c JOIN " + sql.table("generations") +
           " g ON g.slot = " + std::to_string(partition) + " AND g.number > 0 LEFT JOIN " + sql.records(partition) +
           " r TABLESAMPLE SYSTEM ((SELECT least(100.0, 100.0 * " + std::to_string(sample_pages) + " / greatest(1, " +
           pages + ")))) ON true GROUP BY g.number, g.slot, c.now, g.opened_at";
}

std::string count_open_sql(const PgSql& sql, PartitionId partition) {
    return sql.read_clock() + " SELECT count(*), count(*) FILTER (WHERE NOT " + is_running("r", "c.now") + " AND NOT " +
           has_pending_request(sql, "r") + ") FROM clock c, " + sql.records(partition) +
           " r WHERE r.ctid >= format('(%s,0)', $1::int8)::tid AND r.ctid < format('(%s,0)', $2::int8)::tid"
           " AND r.state IN (0, 1) AND NOT (" +
           is_reapable(sql, "c.now") + ")";
}

std::string become_leader_sql(const PgSql& sql) {
    return "UPDATE " + sql.table("keeper") + " SET name = $1, until = " + sql.now() +
           " + interval '10 seconds' WHERE one AND (name = $1 OR until <= " + sql.now() + ") RETURNING " + sql.now();
}

}  // namespace oncegate::store
