#include "store/sqlite/commands.hpp"

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "store/legacy_reasons.hpp"
#include "store/sqlite/rows.hpp"

namespace oncegate::store {
namespace {

/// Of bodies in one answer, after which it ends (the one that reaches the bound is still taken): what waits for longer
/// than this comes with the next one.
constexpr std::size_t due_bytes_max = 16U << 20;

DueRequest read_due(const SqliteStatement& row) {
    DueRequest due;
    copy_into(due.id, row.bytes(due_column::id));
    due.created_ms = row.integer(due_column::created_at);
    due.route = row.bytes(due_column::route);
    due.tries = static_cast<std::uint32_t>(row.integer(due_column::tries));
    due.request.entity = row.bytes(due_column::entity);
    due.request.sequence = row.bytes(due_column::sequence);
    due.request.head = row.bytes(due_column::head);
    due.request.body = row.bytes(due_column::body);
    return due;
}

DeliveryStatus read_status(const SqliteStatement& row) {
    DeliveryStatus status;
    copy_into(status.id, row.bytes(status_column::id));
    status.created_ms = row.integer(status_column::created_at);
    status.route = row.bytes(status_column::route);
    status.tries = static_cast<std::uint32_t>(row.integer(status_column::tries));
    status.given_up = row.integer(status_column::given_up) != 0;
    status.due_ms = row.integer(status_column::due_at);
    status.reason = row.bytes(status_column::reason);
    status.maybe_executed =
        row.integer(status_column::maybe_executed) != 0 || status.reason.starts_with(legacy_maybe_executed_prefix);
    status.missing_route_count = static_cast<std::uint32_t>(row.integer(status_column::missing_route_count));
    return status;
}

}  // namespace

StoreResult<SqliteErrands> SqliteErrands::prepare(SqliteConnection& connection) {
    auto statements = SqliteErrandStatements::prepare(connection);
    if (!statements) return statements.error();
    auto listing = SqliteListing::prepare(connection);
    if (!listing) return listing.error();
    return SqliteErrands(connection, std::move(*statements), std::move(*listing));
}

StoreResult<CommandResult> SqliteErrands::run(const Command& errand, std::int64_t now_ms) {
    return std::visit([&](const auto& what) { return run(what, now_ms); }, errand);
}

SqliteErrands::Answer SqliteErrands::run(const DequeueDue& errand, std::int64_t now_ms) {
    std::vector<DueRequest> taken;
    const auto except = between_lines(errand.except);
    {
        const StatementUse use(sql_.due);
        sql_.due.bind(1, now_ms);
        sql_.due.bind(2, static_cast<std::int64_t>(errand.limit));
        sql_.due.bind_text(3, except);
        sql_.due.bind(4, errand.from_ms);
        sql_.due.bind(5, std::min(now_ms, errand.until_ms.value_or(now_ms)));
        std::size_t bytes = 0;
        int code = SQLITE_ROW;
        while (bytes < due_bytes_max && (code = sql_.due.step()) == SQLITE_ROW) {
            taken.push_back(read_due(sql_.due));
            bytes += taken.back().request.body.size();
        }
        if (code != SQLITE_ROW && code != SQLITE_DONE) return connection_->fault(code);
    }
    for (const auto& due : taken)
        if (auto fault = mark_taken(due.id, now_ms + errand.hold_for.count())) return std::move(*fault);
    return CommandResult(std::move(taken));
}

std::optional<StoreError> SqliteErrands::mark_taken(const RecordId& id, std::int64_t until_ms) {
    const StatementUse use(sql_.mark_taken);
    sql_.mark_taken.bind_blob(1, id);
    sql_.mark_taken.bind(2, until_ms);
    const int code = sql_.mark_taken.step();
    return code == SQLITE_DONE ? std::nullopt : std::optional(connection_->fault(code));
}

SqliteErrands::Answer SqliteErrands::run(const FindScanBound& errand, std::int64_t now_ms) {
    const StatementUse use(sql_.look_ahead);
    sql_.look_ahead.bind(1, now_ms);
    sql_.look_ahead.bind(2, errand.from_ms);
    sql_.look_ahead.bind(3, static_cast<std::int64_t>(errand.places));
    const int code = sql_.look_ahead.step();
    if (code == SQLITE_DONE) return CommandResult(FindScanBound::Answer());
    if (code != SQLITE_ROW) return connection_->fault(code);
    return CommandResult(FindScanBound::Answer(sql_.look_ahead.integer(0)));
}

SqliteErrands::Answer SqliteErrands::run(const Reschedule& errand, std::int64_t now_ms) {
    const auto reason = stored_reason(errand);
    const StatementUse use(sql_.postpone);
    sql_.postpone.bind(1, now_ms);
    sql_.postpone.bind_blob(2, errand.id);
    sql_.postpone.bind(3, errand.created_ms);
    sql_.postpone.bind(4, now_ms + errand.after.value_or(milliseconds(0)).count());
    sql_.postpone.bind(5, errand.after ? 0 : 1);
    sql_.postpone.bind_text(6, reason);
    sql_.postpone.bind(7, errand.tries == Reschedule::Tries::begin_anew ? 1 : 0);
    sql_.postpone.bind(8, errand.attempt);
    sql_.postpone.bind(9, errand.unless_given_up ? 1 : 0);
    sql_.postpone.bind(10, errand.maybe_executed ? 1 : 0);
    sql_.postpone.bind(11, errand.missing_route_count);
    return change(sql_.postpone);
}

SqliteErrands::Answer SqliteErrands::run(const DropRequest& errand, std::int64_t) {
    const StatementUse use(sql_.drop_request);
    sql_.drop_request.bind_blob(1, errand.id);
    sql_.drop_request.bind(2, errand.created_ms);
    auto dropped = change(sql_.drop_request);
    if (!dropped) return dropped;
    return CommandResult(WriteResult::applied);
}

SqliteErrands::Answer SqliteErrands::run(const FindRequest& errand, std::int64_t now_ms) {
    const StatementUse use(sql_.find_request);
    sql_.find_request.bind(1, now_ms);
    sql_.find_request.bind_blob(2, errand.id);
    const int code = sql_.find_request.step();
    if (code == SQLITE_DONE) return CommandResult(std::optional<DeliveryStatus>());
    if (code != SQLITE_ROW) return connection_->fault(code);
    return CommandResult(std::optional(read_status(sql_.find_request)));
}

SqliteErrands::Answer SqliteErrands::run(const ListDeadLetters& errand, std::int64_t now_ms) {
    const auto after = errand.after ? std::string(errand.after->begin(), errand.after->end()) : std::string();
    const StatementUse use(sql_.list_given_up);
    sql_.list_given_up.bind(1, now_ms);
    sql_.list_given_up.bind_blob(2, after);
    sql_.list_given_up.bind(3, static_cast<std::int64_t>(errand.limit));
    std::vector<DeliveryStatus> listed;
    int code = sql_.list_given_up.step();
    for (; code == SQLITE_ROW; code = sql_.list_given_up.step()) listed.push_back(read_status(sql_.list_given_up));
    if (code != SQLITE_DONE) return connection_->fault(code);
    return CommandResult(std::move(listed));
}

SqliteErrands::Answer SqliteErrands::run(const LockEntity& errand, std::int64_t now_ms) {
    {
        const StatementUse use(sql_.turn_of);
        sql_.turn_of.bind(1, now_ms);
        sql_.turn_of.bind_blob(2, errand.entity);
        sql_.turn_of.bind_blob(3, errand.sequence);
        sql_.turn_of.bind_blob(4, errand.id);
        const int code = sql_.turn_of.step();
        if (code != SQLITE_ROW && code != SQLITE_DONE) return connection_->fault(code);
        if (code == SQLITE_ROW && sql_.turn_of.integer(0) != 0) return CommandResult(LockEntity::Turn::overtaken);
        if (code == SQLITE_ROW && sql_.turn_of.integer(1) != 0) return CommandResult(LockEntity::Turn::busy);
    }
    const StatementUse use(sql_.take_turn);
    sql_.take_turn.bind_blob(1, errand.entity);
    sql_.take_turn.bind_blob(2, errand.id);
    sql_.take_turn.bind(3, now_ms + errand.remember.count());
    sql_.take_turn.bind(4, now_ms);
    auto taken = change(sql_.take_turn);
    if (!taken) return taken;
    return CommandResult(LockEntity::Turn::taken);
}

SqliteErrands::Answer SqliteErrands::run(const AdvanceSequence& errand, std::int64_t now_ms) {
    const StatementUse use(sql_.note_delivered);
    sql_.note_delivered.bind_blob(1, errand.entity);
    sql_.note_delivered.bind_blob(2, errand.sequence);
    sql_.note_delivered.bind(3, now_ms + errand.remember.count());
    return change(sql_.note_delivered);
}

SqliteErrands::Answer SqliteErrands::run(const PutCheckpoint& errand, std::int64_t) {
    const StatementUse use(sql_.put_checkpoint);
    sql_.put_checkpoint.bind_blob(1, errand.hold.id);
    sql_.put_checkpoint.bind_blob(2, errand.hold.owner);
    sql_.put_checkpoint.bind(3, errand.hold.attempt);
    sql_.put_checkpoint.bind_text(4, errand.checkpoint.name);
    sql_.put_checkpoint.bind_text(5, errand.checkpoint.state);
    return change(sql_.put_checkpoint);
}

SqliteErrands::Answer SqliteErrands::run(const GetCheckpoint& errand, std::int64_t) {
    const StatementUse use(sql_.get_checkpoint);
    sql_.get_checkpoint.bind_blob(1, errand.id);
    sql_.get_checkpoint.bind(2, errand.created_ms);
    const int code = sql_.get_checkpoint.step();
    if (code == SQLITE_DONE) return CommandResult(std::optional<Checkpoint>());
    if (code != SQLITE_ROW) return connection_->fault(code);
    Checkpoint found{std::string(sql_.get_checkpoint.bytes(0)), std::string(sql_.get_checkpoint.bytes(1))};
    return CommandResult(std::optional(std::move(found)));
}

SqliteErrands::Answer SqliteErrands::run(const ListRecords& errand, std::int64_t now_ms) {
    auto page = listing_.page(errand, now_ms);
    if (!page) return page.error();
    return CommandResult(std::move(*page));
}

StoreResult<std::size_t> SqliteErrands::forget_turns(std::size_t limit, std::int64_t now_ms) {
    const StatementUse use(sql_.forget_turns);
    sql_.forget_turns.bind(1, now_ms);
    sql_.forget_turns.bind(2, static_cast<std::int64_t>(limit));
    if (const int code = sql_.forget_turns.step(); code != SQLITE_DONE) return connection_->fault(code);
    return connection_->changes();
}

SqliteErrands::Answer SqliteErrands::change(SqliteStatement& statement) {
    const int code = statement.step();
    if (code != SQLITE_DONE) return connection_->fault(code);
    return CommandResult(connection_->changes() > 0 ? WriteResult::applied : WriteResult::stale);
}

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
         " END, maybe_executed = ?10, missing_route_count = ?11 WHERE id = (SELECT q.id",
         kept, " WHERE q.id = ?2 AND ?3 IN (0, q.created_at) AND ?8 IN (0, r.attempt) AND NOT (?9 AND q.given_up) AND ",
         still_count(), ")"});
}

constexpr std::string_view drop_request_sql = "DELETE FROM requests WHERE id = ?1 AND created_at = ?2";

std::string status_sql(std::string_view wanted) {
    return join({"SELECT q.id, q.created_at, r.route, q.tries, q.given_up, CASE q.given_up WHEN 0 THEN q.due_at ELSE ",
                 expiry, " END, q.reason, q.maybe_executed, q.missing_route_count", kept, " WHERE ", still_count(),
                 " AND ", wanted});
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

StoreResult<SqliteErrandStatements> SqliteErrandStatements::prepare(SqliteConnection& connection) {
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
