#include "store/sqlite/sqlite_errand_statements.hpp"

#include <string>
#include <string_view>

namespace oncegate::store {
namespace {

/// A request with its record, which is open for as long as there is one.
constexpr std::string_view kept = " FROM requests q JOIN records r ON r.id = q.id AND r.created_at = q.created_at";

/// When the record stops counting, and its request with it: record_rules' expiry().
constexpr std::string_view expiry = "max(r.expires_at, r.lease_until + (r.expires_at - r.created_at))";

/// Whether the record `r` has an owner at work at ?1.
constexpr std::string_view is_running = "r.state = 0 AND r.lease_until > ?1";

std::string join(std::initializer_list<std::string_view> parts) {
    std::string text;
    for (const auto part : parts) text.append(part);
    return text;
}

/// Whether both still count at ?1.
std::string still_count() { return join({"(", expiry, " > ?1 OR (q.acknowledged = 1 AND q.given_up = 0))"}); }

std::string due_requests_sql() {
    return join({"SELECT q.id, q.created_at, r.route, q.tries + 1, q.entity, q.sequence, c.head, c.body", kept,
                 " JOIN request_contents c ON c.id = q.id WHERE q.given_up = 0 AND q.due_at BETWEEN ?4 AND ?5 AND ",
                 still_count(), " AND instr(?3, char(10) || r.route || char(10)) = 0 ORDER BY q.due_at LIMIT ?2"});
}

constexpr std::string_view look_ahead_sql =
    "SELECT due_at FROM requests WHERE given_up = 0 AND due_at BETWEEN ?2 AND ?1 ORDER BY due_at LIMIT 1 OFFSET ?3";

constexpr std::string_view mark_taken_sql = "UPDATE requests SET tries = tries + 1, due_at = ?2 WHERE id = ?1";

std::string postpone_sql() {
    return join(
        {"UPDATE requests SET due_at = ?4, given_up = ?5, reason = ?6, tries = CASE ?7 WHEN 1 THEN 0 ELSE tries"
         " END WHERE id = (SELECT q.id",
         kept, " WHERE q.id = ?2 AND ?3 IN (0, q.created_at) AND ?8 IN (0, r.attempt) AND NOT (?9 AND q.given_up) AND ",
         still_count(), ")"});
}

constexpr std::string_view drop_request_sql = "DELETE FROM requests WHERE id = ?1 AND created_at = ?2";

std::string status_sql(std::string_view wanted) {
    return join({"SELECT q.id, q.created_at, r.route, q.tries, q.given_up, CASE q.given_up WHEN 0 THEN q.due_at ELSE ",
                 expiry, " END, q.reason", kept, " WHERE ", still_count(), " AND ", wanted});
}

std::string turn_of_sql() {
    return join(
        {"SELECT t.sequence > ?3 AND t.expires_at > ?1, t.holder <> ?4 AND EXISTS (SELECT 1 FROM records r WHERE r.id "
         "= t.holder AND ",
         is_running, ") FROM turns t WHERE t.entity = ?2"});
}

/// What was delivered too long ago is forgotten then, whether removal has been there or not (R105).
constexpr std::string_view take_turn_sql =
    "INSERT INTO turns (entity, sequence, holder, expires_at) VALUES (?1, x'', ?2, ?3) ON CONFLICT (entity) DO UPDATE"
    " SET holder = excluded.holder, sequence = CASE WHEN expires_at > ?4 THEN sequence ELSE x'' END,"
    " expires_at = max(expires_at, excluded.expires_at)";

constexpr std::string_view note_delivered_sql =
    "INSERT INTO turns (entity, sequence, holder, expires_at) VALUES (?1, ?2, x'', ?3) ON CONFLICT (entity) DO UPDATE"
    " SET sequence = max(sequence, excluded.sequence), expires_at = max(expires_at, excluded.expires_at)";

std::string forget_turns_sql() {
    return join(
        {"DELETE FROM turns WHERE entity IN (SELECT t.entity FROM turns t WHERE t.expires_at <= ?1 AND NOT EXISTS"
         " (SELECT 1 FROM records r WHERE r.id = t.holder AND ",
         is_running, ") ORDER BY t.expires_at LIMIT ?2)"});
}

constexpr std::string_view put_checkpoint_sql =
    "INSERT OR REPLACE INTO checkpoints (id, created_at, name, state) SELECT id, created_at, ?4, ?5 FROM records"
    " WHERE id = ?1 AND owner = ?2 AND ?3 IN (0, attempt) AND state IN (0, 1)";

constexpr std::string_view get_checkpoint_sql = "SELECT name, state FROM checkpoints WHERE id = ?1 AND created_at = ?2";

}  // namespace

Outcome<SqliteErrandStatements> SqliteErrandStatements::prepare(SqliteConnection& connection) {
    SqliteErrandStatements all;
    auto fault = connection.prepare_all({
        {&all.due, due_requests_sql()},
        {&all.look_ahead, look_ahead_sql},
        {&all.mark_taken, mark_taken_sql},
        {&all.postpone, postpone_sql()},
        {&all.drop_request, drop_request_sql},
        {&all.find_request, status_sql("q.id = ?2")},
        {&all.list_given_up, status_sql("q.given_up = 1 AND q.id > ?2 ORDER BY q.id LIMIT ?3")},
        {&all.turn_of, turn_of_sql()},
        {&all.take_turn, take_turn_sql},
        {&all.note_delivered, note_delivered_sql},
        {&all.forget_turns, forget_turns_sql()},
        {&all.put_checkpoint, put_checkpoint_sql},
        {&all.get_checkpoint, get_checkpoint_sql},
    });
    if (fault) return std::move(*fault);
    return all;
}

}  // namespace oncegate::store
