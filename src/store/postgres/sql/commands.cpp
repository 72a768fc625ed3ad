// The SQL of commands (store/command.hpp). Each works on one entity, one record or one page of them.

#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

constexpr const char* clock_now = "(SELECT now FROM clock)";

/// The columns of record_column, of a record `r` with the head of its response and without the body. Each head is
/// looked up by itself: a join could take it for cheaper to read all responses.
std::string listed_columns(const PgSql& sql, PartitionId slot) {
    return "0::int8, c.now, " + std::to_string(slot) +
           "::int2, r.id, r.route, r.state, r.attempt, r.owner, r.fingerprint, r.created_at, r.lease_until,"
           " r.expires_at, r.remembered_until, r.completed_at, r.reason, r.committed_owner = r.owner, r.trace_id, " +
           awaits_delivery(sql, "r") + ", r.chunks, r.body_bytes, (SELECT p.head FROM " + sql.responses(slot) +
           " p WHERE r.state = 2 AND p.owner = r.owner AND p.id = r.id), NULL::bytea";
}

/// Kept requests `q` whose records `r` still count, as `record_of_life` says, or wait for them.
std::string kept(const PgSql& sql, const std::string& now) {
    return sql.table("requests") + " q CROSS JOIN LATERAL " + record_of_life(sql, "q", now, kept_waiting) + " r";
}

/// The time that many milliseconds after 1970 began.
std::string moment_of(const std::string& milliseconds) { return "timestamptz 'epoch' + " + interval_of(milliseconds); }

std::string statuses(const PgSql& sql, const std::string& wanted) {
    return sql.reading_clock() +
           " SELECT q.id, q.created_at, r.route, q.tries, q.given_up, CASE WHEN q.given_up THEN r.expires ELSE q.due_at"
           " END, q.reason, q.maybe_executed, q.missing_route_count FROM " +
           kept(sql, clock_now) + " WHERE " + wanted;
}

/// What was delivered too long ago is forgotten then, whether removal has been there or not.
std::string sequence_of_turn(const std::string& now) {
    return "(CASE WHEN t.expires_at > " + now + " THEN t.sequence ELSE ''::bytea END)";
}

}  // namespace

std::string dequeue_due_sql(const PgSql& sql) {
    const std::string now = clock_now;
    return sql.changing_clock() + ", due AS MATERIALIZED (SELECT q.id, r.route FROM " + kept(sql, now) +
           " WHERE q.due_at <= " + now + " AND q.due_at BETWEEN " + moment_of("$4::int8") + " AND " +
           moment_of("$5::int8") +
           " AND NOT q.given_up AND strpos($3::text, chr(10) || r.route || chr(10)) = 0 ORDER BY q.due_at LIMIT "
           "$1::int8 FOR UPDATE OF q SKIP LOCKED) UPDATE " +
           sql.table("requests") + " q SET due_at = " + now + " + " + interval_of("$2::int8") +
           ", tries = q.tries + 1 FROM due d WHERE q.id = d.id"
           " RETURNING q.id, q.created_at, d.route, q.tries, q.entity, q.sequence, q.head, q.body";
}

std::string find_scan_bound_sql(const PgSql& sql) {
    return sql.reading_clock() + " SELECT q.due_at FROM " + sql.table("requests") +
           " q WHERE q.due_at >= " + moment_of("$1::int8") + " AND q.due_at <= " + clock_now +
           " AND NOT q.given_up ORDER BY q.due_at LIMIT 1 OFFSET $2::int8";
}

std::string reschedule_sql(const PgSql& sql) {
    // $3: milliseconds, or less than none to give it up. $5: whether the tries begin anew. $6: the attempt, or 0.
    // $7: whether what was given up stays so.
    const std::string now = clock_now;
    return sql.changing_clock() + ", met AS MATERIALIZED (SELECT q.id, r.life FROM " + kept(sql, now) +
           " WHERE q.id = $1::bytea AND ($2::int8 = 0 OR q.created_at = " + moment_of("$2::int8") +
           ") AND $6::int8 IN (0, r.attempt)) UPDATE " + sql.table("requests") + " q SET due_at = " + now +
           " + CASE WHEN $3::int8 < 0 THEN m.life ELSE " + interval_of("$3::int8") +
           " END, given_up = $3::int8 < 0, reason = $4::text, tries = CASE WHEN $5::int8 = 1 THEN 0 ELSE q.tries END,"
           " maybe_executed = $8::int8 = 1, missing_route_count = $9::int8"
           " FROM met m WHERE q.id = m.id AND NOT ($7::int8 = 1 AND q.given_up) RETURNING q.id";
}

std::string drop_request_sql(const PgSql& sql) {
    return sql.changing_clock() + " DELETE FROM " + sql.table("requests") +
           " q USING clock c WHERE q.id = $1::bytea AND q.created_at = " + moment_of("$2::int8") +
           " AND c.now IS NOT NULL RETURNING q.id";
}

std::string find_request_sql(const PgSql& sql) { return statuses(sql, "q.id = $1::bytea"); }

std::string list_dead_letters_sql(const PgSql& sql) {
    return statuses(sql, "q.id > $1::bytea AND q.given_up ORDER BY q.id LIMIT $2::int8");
}

std::string get_entity_lock_sql(const PgSql& sql) {
    return "SELECT " + sequence_of_turn(sql.now()) + ", t.holder FROM " + sql.table("turns") +
           " t WHERE t.entity = $1::bytea";
}

std::string is_running_sql(const PgSql& sql) {
    return sql.reading_clock() + " SELECT " + has_owner(sql, "$1::bytea", clock_now);
}

std::string lock_entity_sql(const PgSql& sql) {
    // $4: who was seen to have the turn, and to be done with it. Somebody quicker has put another name there.
    const auto sequence = sequence_of_turn(clock_now);
    return sql.changing_clock() + " INSERT INTO " + sql.table("turns") +
           " AS t (entity, sequence, holder, expires_at) SELECT $1::bytea, ''::bytea, $3::bytea, c.now + " +
           interval_of("$5::int8") +
           " FROM clock c ON CONFLICT (entity) DO UPDATE SET holder = excluded.holder, sequence = " + sequence +
           ", expires_at = greatest(t.expires_at, excluded.expires_at) WHERE " + sequence +
           " <= $2::bytea AND t.holder IN ($3::bytea, $4::bytea) RETURNING t.entity";
}

std::string advance_sequence_sql(const PgSql& sql) {
    // Turns that nobody has, of entities of which nothing was heard for long, go here and there on the way.
    const std::string now = clock_now;
    const auto turns = sql.table("turns");
    return sql.changing_clock() + ", old AS (DELETE FROM " + turns + " WHERE entity IN (SELECT t.entity FROM " + turns +
           " t WHERE t.expires_at <= " + now + " AND t.entity <> $1::bytea AND NOT " + has_owner(sql, "t.holder", now) +
           " ORDER BY t.expires_at LIMIT 64) RETURNING entity) INSERT INTO " + turns +
           " AS t (entity, sequence, holder, expires_at) SELECT $1::bytea, $2::bytea, ''::bytea, c.now + " +
           interval_of("$3::int8") +
           " FROM clock c ON CONFLICT (entity) DO UPDATE SET sequence = greatest(t.sequence, excluded.sequence),"
           " expires_at = greatest(t.expires_at, excluded.expires_at) RETURNING t.entity";
}

std::string put_checkpoint_sql(const PgSql& sql) {
    // The lock keeps the record from being taken over before the point is noted.
    auto text = sql.changing_clock();
    std::string held;
    for (const auto slot : sql.all()) {
        const auto number = std::to_string(slot);
        text.append(", held_").append(number).append(" AS MATERIALIZED (SELECT r.id, r.created_at, r.expires_at FROM ");
        text.append(sql.records(slot)).append(" r WHERE r.id = $1::bytea AND r.owner = $2::bytea AND r.attempt = ");
        text.append("$3::int8 AND r.state IN (0, 1)").append(sql.lock("SHARE", "r")).append(")");
        held.append(held.empty() ? "" : " UNION ALL ").append("SELECT * FROM held_").append(number);
    }
    return text + " INSERT INTO " + sql.table("checkpoints") +
           " AS k (id, created_at, expires_at, name, state) SELECT h.id, h.created_at, c.now + (h.expires_at -"
           " h.created_at), $4::text, $5::text::jsonb FROM clock c, (" +
           held +
           ") h ON CONFLICT (id) DO UPDATE SET created_at = excluded.created_at, expires_at = excluded.expires_at,"
           " name = excluded.name, state = excluded.state RETURNING k.id";
}

std::string get_checkpoint_sql(const PgSql& sql) {
    return "SELECT k.name, k.state::text FROM " + sql.table("checkpoints") +
           " k WHERE k.id = $1::bytea AND k.created_at = " + moment_of("$2::int8");
}

std::string pages_sql(const PgSql& sql, PartitionId slot) {
    return "SELECT pg_relation_size('" + sql.records(slot) + "') / current_setting('block_size')::int8";
}

std::string list_by_id_sql(const PgSql& sql, PartitionId slot) {
    return sql.reading_clock() + " SELECT " + listed_columns(sql, slot) + ", ''::text FROM clock c, " +
           sql.records(slot) + " r WHERE r.id > $1::bytea AND r.id <= $2::bytea ORDER BY r.id" + " LIMIT $3::int8";
}

std::string list_by_place_sql(const PgSql& sql, PartitionId slot) {
    // $1: the first page to look at. $2: the place behind the last one. The youngest rows lie at the end. $3, $4: the
    // states as they are written, of which one is wanted. $5: the route, or an empty text.
    return sql.reading_clock() + " SELECT " + listed_columns(sql, slot) + ", r.ctid::text FROM clock c, " +
           sql.records(slot) +
           " r WHERE r.ctid >= format('(%s,0)', $1::int8)::tid AND r.ctid < ($2::text)::tid AND r.state BETWEEN "
           "$3::int8"
           " AND $4::int8 AND ($5::text = '' OR r.route = $5::text) ORDER BY r.ctid DESC LIMIT $6::int8";
}

}  // namespace oncegate::store
