#include "store/sqlite/commands.hpp"

#include <algorithm>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "store/sqlite/rows.hpp"

namespace oncegate::store {
namespace {

/// The limit on body bytes per DequeueDue result. The last request may exceed it. Any remaining requests are left for
/// the next call.
constexpr std::size_t due_bytes_max = 16U << 20;

/// The result columns of `due`.
namespace dequeue_column {
enum : int { id, created_at, route, tries, entity, sequence, head, body };
}

/// The result columns of status_sql().
namespace status_column {
enum : int { id, created_at, route, tries, dead_lettered, due_at, reason, maybe_executed, missing_route_count };
}

DueRequest read_due(const SqliteStatement& row) {
    DueRequest due;
    copy_into(due.id, row.bytes(dequeue_column::id));
    due.created_ms = row.integer(dequeue_column::created_at);
    due.route = row.bytes(dequeue_column::route);
    due.tries = static_cast<std::uint32_t>(row.integer(dequeue_column::tries));
    due.request.entity = row.bytes(dequeue_column::entity);
    due.request.sequence = row.bytes(dequeue_column::sequence);
    due.request.head = row.bytes(dequeue_column::head);
    due.request.body = row.bytes(dequeue_column::body);
    return due;
}

DeliveryStatus read_status(const SqliteStatement& row) {
    DeliveryStatus status;
    copy_into(status.id, row.bytes(status_column::id));
    status.created_ms = row.integer(status_column::created_at);
    status.route = row.bytes(status_column::route);
    status.tries = static_cast<std::uint32_t>(row.integer(status_column::tries));
    status.dead_lettered = row.integer(status_column::dead_lettered) != 0;
    status.due_ms = row.integer(status_column::due_at);
    status.reason = row.bytes(status_column::reason);
    status.maybe_executed = row.integer(status_column::maybe_executed) != 0;
    status.missing_route_count = static_cast<std::uint32_t>(row.integer(status_column::missing_route_count));
    return status;
}

template <class T>
CallResult command_result(StoreResult<T> result) {
    if (!result) return result.error();
    return CallResult(std::move(*result));
}

CallResult applied_if_changed(const StoreResult<std::size_t>& rows) {
    if (!rows) return rows.error();
    return CallResult(*rows > 0 ? WriteResult::applied : WriteResult::stale);
}

/// Joins each stored request `q` to its record `r`. A record with a stored request is always in flight or unknown.
constexpr std::string_view from_requests =
    " FROM requests q JOIN records r ON r.id = q.id AND r.created_at = q.created_at";

/// The expiry time of the record and its request. This mirrors expiry() in store/transitions.
constexpr std::string_view expiry = "max(r.expires_at, r.lease_until + (r.expires_at - r.created_at))";

/// True if the record `r` is in flight under a valid lease at time ?1.
constexpr std::string_view is_running = "r.state = 0 AND r.lease_until > ?1";

std::string join(std::initializer_list<std::string_view> parts) {
    std::string text;
    for (const auto part : parts) text.append(part);
    return text;
}

/// Returns a condition that is true if the record and its request have not expired at time ?1.
std::string is_unexpired() { return join({"(", expiry, " > ?1 OR (q.acknowledged = 1 AND q.given_up = 0))"}); }

std::string due_requests_sql() {
    return join({"SELECT q.id, q.created_at, r.route, q.tries + 1, q.entity, q.sequence, c.head, c.body", from_requests,
                 " JOIN request_contents c ON c.id = q.id WHERE q.given_up = 0 AND q.due_at BETWEEN ?4 AND ?5 AND ",
                 is_unexpired(), " AND instr(?3, char(10) || r.route || char(10)) = 0 ORDER BY q.due_at LIMIT ?2"});
}

constexpr std::string_view find_scan_bound_sql =
    "SELECT due_at FROM requests WHERE given_up = 0 AND due_at BETWEEN ?2 AND ?1 ORDER BY due_at LIMIT 1 OFFSET ?3";

constexpr std::string_view mark_dequeued_sql = "UPDATE requests SET tries = tries + 1, due_at = ?2 WHERE id = ?1";

std::string reschedule_sql() {
    return join(
        {"UPDATE requests SET due_at = ?4, given_up = ?5, reason = ?6, tries = CASE ?7 WHEN 1 THEN 0 ELSE tries",
         " END, maybe_executed = ?10, missing_route_count = ?11 WHERE id = (SELECT q.id", from_requests,
         " WHERE q.id = ?2 AND ?3 IN (0, q.created_at) AND ?8 IN (0, r.attempt) AND NOT (?9 AND q.given_up) AND ",
         is_unexpired(), ")"});
}

constexpr std::string_view drop_request_sql = "DELETE FROM requests WHERE id = ?1 AND created_at = ?2";

std::string status_sql(std::string_view condition) {
    return join({"SELECT q.id, q.created_at, r.route, q.tries, q.given_up, CASE q.given_up WHEN 0 THEN q.due_at ELSE ",
                 expiry, " END, q.reason, q.maybe_executed, q.missing_route_count", from_requests, " WHERE ",
                 is_unexpired(), " AND ", condition});
}

std::string get_entity_lock_sql() {
    return join(
        {"SELECT t.sequence > ?3 AND t.expires_at > ?1, t.holder <> ?4 AND EXISTS (SELECT 1 FROM records r WHERE r.id "
         "= t.holder AND ",
         is_running, ") FROM turns t WHERE t.entity = ?2"});
}

/// Acquires an entity lock. Also resets an expired sequence, because the reaper may not have deleted the row yet.
constexpr std::string_view lock_entity_sql =
    "INSERT INTO turns (entity, sequence, holder, expires_at) VALUES (?1, x'', ?2, ?3) ON CONFLICT (entity) DO UPDATE"
    " SET holder = excluded.holder, sequence = CASE WHEN expires_at > ?4 THEN sequence ELSE x'' END,"
    " expires_at = max(expires_at, excluded.expires_at)";

constexpr std::string_view get_sequence_sql = "SELECT sequence FROM turns WHERE entity = ?1 AND expires_at > ?2";

constexpr std::string_view advance_sequence_sql =
    "INSERT INTO turns (entity, sequence, holder, expires_at) VALUES (?1, ?2, x'', ?3) ON CONFLICT (entity) DO UPDATE"
    " SET sequence = excluded.sequence, expires_at = max(expires_at, excluded.expires_at)";

std::string purge_entity_locks_sql() {
    return join(
        {"DELETE FROM turns WHERE entity IN (SELECT t.entity FROM turns t WHERE t.expires_at <= ?1 AND NOT EXISTS"
         " (SELECT 1 FROM records r WHERE r.id = t.holder AND ",
         is_running, ") ORDER BY t.expires_at LIMIT ?2)"});
}

constexpr std::string_view put_checkpoint_sql =
    "INSERT OR REPLACE INTO checkpoints (id, created_at, name, state) SELECT id, created_at, ?4, ?5 FROM records"
    " WHERE id = ?1 AND owner = ?2 AND ?3 IN (0, attempt) AND state IN (0, 1)";

constexpr std::string_view get_checkpoint_sql = "SELECT name, state FROM checkpoints WHERE id = ?1 AND created_at = ?2";

/// Counts up to ?2 open records. The columns are the total, and the unknown, queued and dead-lettered records.
std::string count_open_records_sql() {
    return join({"SELECT count(*), sum(NOT running AND given_up IS NOT 0), sum(given_up IS 0),",
                 " sum(NOT running AND given_up IS 1) FROM (SELECT ", is_running,
                 " AS running, q.given_up FROM records r INDEXED BY records_open",
                 " LEFT JOIN requests q ON q.id = r.id AND q.created_at = r.created_at WHERE r.state < 2 AND ",
                 is_unexpired(), " LIMIT ?2)"});
}

constexpr std::string_view list_routes_sql =
    "SELECT id, route, settings, first_used_ms, last_used_ms, revision, acknowledged FROM route_settings";

/// This mirrors StoredRoute::merge.
constexpr std::string_view merge_route_sql =
    "INSERT INTO route_settings (id, route, settings, first_used_ms, last_used_ms, revision, acknowledged, last_rowid)"
    " VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, coalesce((SELECT max(rowid) FROM records), 0))"
    " ON CONFLICT (id) DO UPDATE SET first_used_ms = min(first_used_ms, ?4),"
    " last_rowid = iif(?5 >= last_used_ms, excluded.last_rowid, last_rowid),"
    " last_used_ms = max(last_used_ms, ?5), revision = max(revision, ?6),"
    " acknowledged = iif(?6 > revision OR (?6 = revision AND ?7 <> ''), ?7, acknowledged)";

constexpr std::string_view delete_route_sql =
    "DELETE FROM route_settings WHERE id = ?1 AND last_used_ms <= ?2"
    " AND NOT EXISTS (SELECT 1 FROM instances WHERE instr(settings_ids, ?1) > 0)";

}  // namespace

StoreResult<SqliteCommands> SqliteCommands::prepare(SqliteConnection& connection) {
    auto statements = SqliteCommandStatements::prepare(connection);
    if (!statements) return statements.error();
    auto listing = SqliteListing::prepare(connection);
    if (!listing) return listing.error();
    return SqliteCommands(connection, std::move(*statements), std::move(*listing));
}

CallResult SqliteCommands::run(const Call& command, SqliteRecords& records, std::int64_t now_ms) {
    const auto dispatch = [&]<class C>(const C& alternative) -> CallResult {
        if constexpr (C::is_batched) {
            return records.apply(command, now_ms);
        } else if constexpr (std::is_same_v<C, Reap>) {
            return reap(alternative, records, now_ms);
        } else if constexpr (std::is_same_v<C, PollInvalidations>) {
            return command_result(records.invalidations(now_ms));
        } else {
            return run(alternative, now_ms);
        }
    };
    return std::visit(dispatch, command);
}

CallResult SqliteCommands::run(const DequeueDue& command, std::int64_t now_ms) {
    std::vector<DueRequest> requests;
    {
        const auto excluded_routes = join_with_newlines(command.excluded_routes);
        const auto until_ms = std::min(now_ms, command.until_ms.value_or(now_ms));
        const StatementUse use(sql_.due, now_ms, static_cast<std::int64_t>(command.limit), excluded_routes,
                               command.from_ms, until_ms);
        std::size_t bytes = 0;
        int code = SQLITE_ROW;
        while (bytes < due_bytes_max && (code = sql_.due.step()) == SQLITE_ROW) {
            requests.push_back(read_due(sql_.due));
            bytes += requests.back().request.body.size();
        }
        if (code != SQLITE_ROW && code != SQLITE_DONE) return db_->error(code);
    }
    for (const auto& due : requests) {
        const auto marked = db_->execute(sql_.mark_dequeued, due.id, now_ms + command.visibility_timeout.count());
        if (!marked) return marked.error();
    }
    return CallResult(std::move(requests));
}

CallResult SqliteCommands::run(const FindScanBound& command, std::int64_t now_ms) {
    const auto read = [](const SqliteStatement& row) { return row.integer(0); };
    return command_result(
        db_->query_one(sql_.find_scan_bound, read, now_ms, command.from_ms, static_cast<std::int64_t>(command.offset)));
}

CallResult SqliteCommands::run(const Reschedule& command, std::int64_t now_ms) {
    const auto due_ms = now_ms + command.after.value_or(milliseconds(0)).count();
    const bool reset_tries = command.tries == Reschedule::RetryCount::reset;
    return applied_if_changed(db_->execute(
        sql_.reschedule, now_ms, command.id, command.created_ms, due_ms, !command.after, command.reason, reset_tries,
        command.attempt, command.unless_dead_lettered, command.maybe_executed, command.missing_route_count));
}

CallResult SqliteCommands::run(const DropRequest& command, std::int64_t) {
    const auto dropped = db_->execute(sql_.drop_request, command.id, command.created_ms);
    if (!dropped) return dropped.error();
    return CallResult(WriteResult::applied);
}

CallResult SqliteCommands::run(const FindRequest& command, std::int64_t now_ms) {
    return command_result(db_->query_one(sql_.find_request, read_status, now_ms, command.id));
}

CallResult SqliteCommands::run(const ListDeadLetters& command, std::int64_t now_ms) {
    const auto after = command.after ? std::string(command.after->begin(), command.after->end()) : std::string();
    return command_result(db_->query_all(sql_.list_dead_letters, read_status, now_ms, Blob{after},
                                         static_cast<std::int64_t>(command.limit)));
}

CallResult SqliteCommands::run(const FindEarlierRequest& command, std::int64_t now_ms) {
    return command_result(db_->query_one(sql_.find_earlier_request, read_status, now_ms, command.entity,
                                         Blob{command.sequence}, command.created_ms));
}

CallResult SqliteCommands::run(const LockEntity& command, std::int64_t now_ms) {
    using LockStatus = LockEntity::Status;
    const auto read = [](const SqliteStatement& row) {
        if (row.integer(1) != 0) return LockStatus::busy;
        return row.integer(0) != 0 ? LockStatus::superseded : LockStatus::acquired;
    };
    const auto state =
        db_->query_one(sql_.get_entity_lock, read, now_ms, command.entity, Blob{command.sequence}, command.id);
    if (!state) return state.error();
    if (*state && **state != LockStatus::acquired) return CallResult(**state);
    const auto locked =
        db_->execute(sql_.lock_entity, command.entity, command.id, now_ms + command.retention.count(), now_ms);
    if (!locked) return locked.error();
    return CallResult(LockStatus::acquired);
}

CallResult SqliteCommands::run(const AdvanceSequence& command, std::int64_t now_ms) {
    const auto read = [](const SqliteStatement& row) { return std::string(row.bytes(0)); };
    const auto found = db_->query_one(sql_.get_sequence, read, command.entity, now_ms);
    if (!found) return found.error();
    const auto previous = found->value_or("");
    const auto next = previous == command.replaces ? command.sequence : std::max(previous, command.sequence);
    const auto written =
        db_->execute(sql_.advance_sequence, command.entity, Blob{next}, now_ms + command.retention.count());
    if (!written) return written.error();
    return CallResult(previous);
}

CallResult SqliteCommands::run(const PutCheckpoint& command, std::int64_t) {
    const auto& [token, checkpoint] = command;
    return applied_if_changed(
        db_->execute(sql_.put_checkpoint, token.id, token.owner, token.attempt, checkpoint.name, checkpoint.state));
}

CallResult SqliteCommands::run(const GetCheckpoint& command, std::int64_t) {
    const auto read = [](const SqliteStatement& row) {
        return Checkpoint{std::string(row.bytes(0)), std::string(row.bytes(1))};
    };
    return command_result(db_->query_one(sql_.get_checkpoint, read, command.id, command.created_ms));
}

CallResult SqliteCommands::run(const ListRecords& command, std::int64_t now_ms) {
    return command_result(listing_.page(command, now_ms));
}

CallResult SqliteCommands::run(const CountRecords&, std::int64_t now_ms) {
    const auto read = [](const SqliteStatement& row) {
        const auto number = [&](int column) { return static_cast<std::uint64_t>(row.integer(column)); };
        RecordCounts counts;
        counts.unknown = number(1);
        counts.in_flight = number(0) - counts.unknown;
        counts.queued = number(2);
        counts.dead_letters = number(3);
        counts.open_only = true;
        return counts;
    };
    return command_result(
        db_->query_one(sql_.count_open_records, read, now_ms, static_cast<std::int64_t>(exact_count_max)));
}

CallResult SqliteCommands::run(const ListRoutes&, std::int64_t now_ms) {
    auto routes = db_->query_all(sql_.list_routes, [](const SqliteStatement& row) {
        const auto text = [&row](int column) { return std::string(row.bytes(column)); };
        return StoredRoute{text(0), text(1), text(2), row.integer(3), row.integer(4), row.integer(5), text(6)};
    });
    if (!routes) return routes.error();
    auto instances = db_->query_all(sql_.list_instances, [](const SqliteStatement& row) {
        return StoredInstance{std::string(row.bytes(0)), std::string(row.bytes(1)), row.integer(2)};
    });
    if (!instances) return instances.error();
    return CallResult(ListRoutes::Output{now_ms, std::move(*routes), std::move(*instances)});
}

CallResult SqliteCommands::run(const UpdateRoutes& command, std::int64_t) {
    StoreResult<std::size_t> result;
    const auto write = [&](SqliteStatement& statement, const auto&... values) {
        if (result) result = db_->execute(statement, values...);
    };
    for (const auto& row : command.merge) {
        write(sql_.merge_route, row.id, row.route, row.settings, row.first_used_ms, row.last_used_ms, row.revision,
              row.acknowledged);
    }
    if (const auto& row = command.put_instance) write(sql_.put_instance, row->name, row->settings_ids, row->renewed_ms);
    for (const auto& row : command.delete_instances) write(sql_.delete_instance, row.name, row.renewed_ms);
    if (const auto& row = command.delete_route) write(sql_.delete_route, row->id, row->last_used_ms);
    if (!result) return result.error();
    return CallResult(UpdateRoutes::Output());
}

/// Needs no statement: the writer has opened the file and prepared the claim statements, and it checks that the file
/// was not replaced. Waiting for the write lock would delay replays while another process holds that lock.
CallResult SqliteCommands::run(const Probe&, std::int64_t) { return CallResult(Probe::Output()); }

CallResult SqliteCommands::reap(const Reap& command, SqliteRecords& records, std::int64_t now_ms) {
    auto reaped = records.reap(command, now_ms);
    if (!reaped) return reaped.error();
    const auto locks = db_->execute(sql_.purge_entity_locks, now_ms, static_cast<std::int64_t>(command.limit));
    if (!locks) return locks.error();
    reaped->more = reaped->more || *locks == command.limit;
    return CallResult(*reaped);
}

StoreResult<SqliteCommandStatements> SqliteCommandStatements::prepare(SqliteConnection& connection) {
    SqliteCommandStatements statements;
    const auto prepared = connection.prepare_all({
        {&statements.due, due_requests_sql()},
        {&statements.find_scan_bound, find_scan_bound_sql},
        {&statements.mark_dequeued, mark_dequeued_sql},
        {&statements.reschedule, reschedule_sql()},
        {&statements.drop_request, drop_request_sql},
        {&statements.find_request, status_sql("q.id = ?2")},
        {&statements.list_dead_letters, status_sql("q.given_up = 1 AND q.id > ?2 ORDER BY q.id LIMIT ?3")},
        {&statements.find_earlier_request,
         status_sql("q.entity <> x'' AND q.entity = ?2 AND q.sequence = ?3 AND q.created_at < ?4"
                    " ORDER BY q.given_up, q.created_at LIMIT 1")},
        {&statements.get_entity_lock, get_entity_lock_sql()},
        {&statements.lock_entity, lock_entity_sql},
        {&statements.get_sequence, get_sequence_sql},
        {&statements.advance_sequence, advance_sequence_sql},
        {&statements.purge_entity_locks, purge_entity_locks_sql()},
        {&statements.put_checkpoint, put_checkpoint_sql},
        {&statements.get_checkpoint, get_checkpoint_sql},
        {&statements.count_open_records, count_open_records_sql()},
        {&statements.list_routes, list_routes_sql},
        {&statements.merge_route, merge_route_sql},
        {&statements.delete_route, delete_route_sql},
        {&statements.list_instances, "SELECT name, settings_ids, renewed_ms FROM instances"},
        {&statements.put_instance, "REPLACE INTO instances (name, settings_ids, renewed_ms) VALUES (?1, ?2, ?3)"},
        {&statements.delete_instance, "DELETE FROM instances WHERE name = ?1 AND renewed_ms <= ?2"},
    });
    if (!prepared) return prepared.error();
    return statements;
}

}  // namespace oncegate::store
