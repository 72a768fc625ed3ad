// The SQL for store/command.hpp. Each statement works on one entity, one record or one page of records.

#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

constexpr const char* clock_now = "(SELECT now FROM clock)";

/// Returns the select list (record_column) for the record `r`, with the response head but no body. The head uses a
/// subquery, because a join could make the planner scan all responses.
std::string listed_columns(const PgSql& sql, PartitionId partition) {
    return "0::int8, c.now, " + std::to_string(partition) +
           "::int2, r.id, r.route, r.state, r.attempt, r.owner, r.fingerprint, r.created_at, r.lease_until,"
           " r.expires_at, r.remembered_until, r.completed_at, r.reason, r.committed_owner = r.owner, r.trace_id, " +
           awaits_delivery(sql, "r") + ", r.chunks, r.body_bytes, (SELECT p.head FROM " + sql.responses(partition) +
           " p WHERE r.state = 2 AND p.owner = r.owner AND p.id = r.id), NULL::bytea";
}

/// Returns a FROM clause for the stored requests `q` whose records `r` have not expired or await delivery.
std::string live_requests(const PgSql& sql, const std::string& now) {
    return sql.table("requests") + " q CROSS JOIN LATERAL " + parent_record(sql, "q", now, acknowledged_and_pending) +
           " r";
}

/// Returns an expression that converts milliseconds since the Unix epoch to a timestamp.
std::string timestamp_from_ms(const std::string& milliseconds) {
    return "timestamptz 'epoch' + " + interval_from_ms(milliseconds);
}

std::string select_statuses(const PgSql& sql, const std::string& condition) {
    return sql.read_clock() +
           " SELECT q.id, q.created_at, r.route, q.tries, q.given_up, CASE WHEN q.given_up THEN r.expires ELSE q.due_at"
           " END, q.reason, q.maybe_executed, q.missing_route_count FROM " +
           live_requests(sql, clock_now) + " WHERE " + condition;
}

/// Returns an expression for the sort key of the last message delivered for the entity row `t`. If the row has expired
/// but is not yet deleted, the expression yields an empty key, so that no message is rejected as too old.
std::string effective_sequence(const std::string& now) {
    return "(CASE WHEN t.expires_at > " + now + " THEN t.sequence ELSE ''::bytea END)";
}

}  // namespace

std::string dequeue_due_sql(const PgSql& sql) {
    const std::string now = clock_now;
    return sql.write_clock() + ", due AS MATERIALIZED (SELECT q.id, r.route FROM " + live_requests(sql, now) +
           " WHERE q.due_at <= " + now + " AND q.due_at BETWEEN " + timestamp_from_ms("$4::int8") + " AND " +
           timestamp_from_ms("$5::int8") +
           " AND NOT q.given_up AND strpos($3::text, chr(10) || r.route || chr(10)) = 0 ORDER BY q.due_at LIMIT "
           "$1::int8 FOR UPDATE OF q SKIP LOCKED) UPDATE " +
           sql.table("requests") + " q SET due_at = " + now + " + " + interval_from_ms("$2::int8") +
           ", tries = q.tries + 1 FROM due d WHERE q.id = d.id"
           " RETURNING q.id, q.created_at, d.route, q.tries, q.entity, q.sequence, q.head, q.body";
}

std::string find_scan_bound_sql(const PgSql& sql) {
    return sql.read_clock() + " SELECT q.due_at FROM " + sql.table("requests") +
           " q WHERE q.due_at >= " + timestamp_from_ms("$1::int8") + " AND q.due_at <= " + clock_now +
           " AND NOT q.given_up ORDER BY q.due_at LIMIT 1 OFFSET $2::int8";
}

std::string reschedule_sql(const PgSql& sql) {
    // $3 is the delay in milliseconds, or negative to create a dead letter. $5 resets the retry count. $6 is the
    // required attempt, or 0 for any. $7 leaves an existing dead letter unchanged.
    const std::string now = clock_now;
    return sql.write_clock() + ", candidates AS MATERIALIZED (SELECT q.id, r.ttl FROM " + live_requests(sql, now) +
           " WHERE q.id = $1::bytea AND ($2::int8 = 0 OR q.created_at = " + timestamp_from_ms("$2::int8") +
           ") AND $6::int8 IN (0, r.attempt)) UPDATE " + sql.table("requests") + " q SET due_at = " + now +
           " + CASE WHEN $3::int8 < 0 THEN m.ttl ELSE " + interval_from_ms("$3::int8") +
           " END, given_up = $3::int8 < 0, reason = $4::text, tries = CASE WHEN $5::int8 = 1 THEN 0 ELSE q.tries END,"
           " maybe_executed = $8::int8 = 1, missing_route_count = $9::int8"
           " FROM candidates m WHERE q.id = m.id AND NOT ($7::int8 = 1 AND q.given_up) RETURNING q.id";
}

std::string drop_request_sql(const PgSql& sql) {
    return sql.write_clock() + " DELETE FROM " + sql.table("requests") +
           " q USING clock c WHERE q.id = $1::bytea AND q.created_at = " + timestamp_from_ms("$2::int8") +
           " AND c.now IS NOT NULL RETURNING q.id";
}

std::string find_request_sql(const PgSql& sql) { return select_statuses(sql, "q.id = $1::bytea"); }

std::string list_dead_letters_sql(const PgSql& sql) {
    return select_statuses(sql, "q.id > $1::bytea AND q.given_up ORDER BY q.id LIMIT $2::int8");
}

std::string get_entity_lock_sql(const PgSql& sql) {
    return "SELECT " + effective_sequence(sql.now()) + ", t.holder, t.expires_at FROM " + sql.table("turns") +
           " t WHERE t.entity = $1::bytea";
}

std::string is_running_sql(const PgSql& sql) {
    return sql.read_clock() + " SELECT " + has_valid_lease(sql, "$1::bytea", clock_now);
}

std::string lock_entity_sql(const PgSql& sql) {
    // $4 and $6 are the holder and the expiry time that the caller read earlier. Every acquisition increases the expiry
    // time, so the update has no effect if the lock was acquired since then, even by a new attempt of the same holder.
    const auto sequence = effective_sequence(clock_now);
    return sql.write_clock() + " INSERT INTO " + sql.table("turns") +
           " AS t (entity, sequence, holder, expires_at) SELECT $1::bytea, ''::bytea, $3::bytea, c.now + " +
           interval_from_ms("$5::int8") +
           " FROM clock c ON CONFLICT (entity) DO UPDATE SET holder = excluded.holder, sequence = " + sequence +
           ", expires_at = greatest((t.expires_at AT TIME ZONE 'UTC' + interval '1 millisecond') AT TIME ZONE 'UTC',"
           " excluded.expires_at) WHERE t.expires_at = (SELECT " +
           timestamp_from_ms("$6::int8") + ") AND " + sequence +
           " <= $2::bytea AND t.holder IN ($3::bytea, $4::bytea) RETURNING t.entity";
}

std::string advance_sequence_sql(const PgSql& sql) {
    // The statement also deletes a few expired entity locks that are not held.
    const std::string now = clock_now;
    const auto locks_table = sql.table("turns");
    const auto sequence = effective_sequence(now);
    return sql.write_clock() + ", previous AS MATERIALIZED (SELECT " + sequence + " AS sequence FROM " + locks_table +
           " t WHERE t.entity = $1::bytea), old AS (DELETE FROM " + locks_table +
           " WHERE entity IN (SELECT t.entity FROM " + locks_table + " t WHERE t.expires_at <= " + now +
           " AND t.entity <> $1::bytea AND NOT " + has_valid_lease(sql, "t.holder", now) +
           " ORDER BY t.expires_at LIMIT 64) RETURNING entity) INSERT INTO " + locks_table +
           " AS t (entity, sequence, holder, expires_at) SELECT $1::bytea, $2::bytea, ''::bytea, c.now + " +
           interval_from_ms("$3::int8") +
           " FROM clock c ON CONFLICT (entity) DO UPDATE SET sequence = greatest(nullif(" + sequence +
           ", $4::bytea), excluded.sequence),"
           " expires_at = greatest(t.expires_at, excluded.expires_at)"
           " RETURNING coalesce((SELECT sequence FROM previous), ''::bytea)";
}

std::string put_checkpoint_sql(const PgSql& sql) {
    // The row lock prevents a takeover until the checkpoint is committed.
    auto text = sql.write_clock();
    std::string owned;
    for (const auto partition : sql.all()) {
        const auto number = std::to_string(partition);
        text.append(", owned_")
            .append(number)
            .append(" AS MATERIALIZED (SELECT r.id, r.created_at, r.expires_at FROM ");
        text.append(sql.records(partition))
            .append(" r WHERE r.id = $1::bytea AND r.owner = $2::bytea AND r.attempt = ");
        text.append("$3::int8 AND r.state IN (0, 1)").append(sql.lock("SHARE", "r")).append(")");
        owned.append(owned.empty() ? "" : " UNION ALL ").append("SELECT * FROM owned_").append(number);
    }
    return text + " INSERT INTO " + sql.table("checkpoints") +
           " AS k (id, created_at, expires_at, name, state) SELECT h.id, h.created_at, c.now + (h.expires_at -"
           " h.created_at), $4::text, $5::text::jsonb FROM clock c, (" +
           owned +
           ") h ON CONFLICT (id) DO UPDATE SET created_at = excluded.created_at, expires_at = excluded.expires_at,"
           " name = excluded.name, state = excluded.state RETURNING k.id";
}

std::string get_checkpoint_sql(const PgSql& sql) {
    return "SELECT k.name, k.state::text FROM " + sql.table("checkpoints") +
           " k WHERE k.id = $1::bytea AND k.created_at = " + timestamp_from_ms("$2::int8");
}

std::string pages_sql(const PgSql& sql, PartitionId partition) {
    return "SELECT pg_relation_size('" + sql.records(partition) + "') / current_setting('block_size')::int8";
}

std::string list_by_id_sql(const PgSql& sql, PartitionId partition) {
    return sql.read_clock() + " SELECT " + listed_columns(sql, partition) + ", ''::text FROM clock c, " +
           sql.records(partition) + " r WHERE r.id > $1::bytea AND r.id <= $2::bytea ORDER BY r.id" + " LIMIT $3::int8";
}

std::string list_by_ctid_sql(const PgSql& sql, PartitionId partition) {
    // The scan runs backwards, because the newest rows are at the end. $1 is the lowest page and $2 the exclusive upper
    // ctid. $3 and $4 are the range of stored states. $5 is the route, or empty for any.
    return sql.read_clock() + " SELECT " + listed_columns(sql, partition) + ", r.ctid::text FROM clock c, " +
           sql.records(partition) +
           " r WHERE r.ctid >= format('(%s,0)', $1::int8)::tid AND r.ctid < ($2::text)::tid AND r.state BETWEEN "
           "$3::int8"
           " AND $4::int8 AND ($5::text = '' OR r.route = $5::text) ORDER BY r.ctid DESC LIMIT $6::int8";
}

}  // namespace oncegate::store
