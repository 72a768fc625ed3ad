#include "store/postgres/commands.hpp"

#include <string>
#include <utility>
#include <vector>

#include "store/legacy_reasons.hpp"
#include "store/postgres/listing.hpp"
#include "store/postgres/sql/parameters.hpp"
#include "store/postgres/sql/rows.hpp"

namespace oncegate::store {
namespace {

/// A time in the year 9999, which is later than any stored time but within the database's range.
constexpr std::int64_t far_future_ms = 253'370'764'800'000;

WriteResult applied_if_any_row(const PgReply& reply) {
    return PQntuples(reply.rows.get()) > 0 ? WriteResult::applied : WriteResult::stale;
}

std::string blob(const PgReply& reply, int row, int column) { return std::string(pg_bytes(reply.rows, row, column)); }

DueRequest read_due(const PgReply& reply, int row) {
    DueRequest due;
    due.id = read_pg_id(reply.rows, row, due_column::id);
    due.created_ms = read_pg_ms(reply.rows, row, due_column::created_at);
    due.route = blob(reply, row, due_column::route);
    due.tries = static_cast<std::uint32_t>(read_pg_number(reply.rows, row, due_column::tries));
    due.request.entity = blob(reply, row, due_column::entity);
    due.request.sequence = blob(reply, row, due_column::sequence);
    due.request.head = blob(reply, row, due_column::head);
    due.request.body = blob(reply, row, due_column::body);
    return due;
}

DeliveryStatus read_status(const PgReply& reply, int row) {
    DeliveryStatus status;
    status.id = read_pg_id(reply.rows, row, request_column::id);
    status.created_ms = read_pg_ms(reply.rows, row, request_column::created_at);
    status.route = blob(reply, row, request_column::route);
    status.tries = static_cast<std::uint32_t>(read_pg_number(reply.rows, row, request_column::tries));
    status.dead_lettered = read_pg_bool(reply.rows, row, request_column::dead_lettered);
    status.due_ms = read_pg_ms(reply.rows, row, request_column::due_at);
    status.reason = blob(reply, row, request_column::reason);
    status.maybe_executed = read_pg_bool(reply.rows, row, request_column::maybe_executed) ||
                            status.reason.starts_with(legacy_maybe_executed_prefix);
    status.missing_route_count =
        static_cast<std::uint32_t>(read_pg_number(reply.rows, row, request_column::missing_route_count));
    return status;
}

std::int64_t read_time(const PgReply& reply, int row) { return read_pg_ms(reply.rows, row, 0); }

Checkpoint read_checkpoint(const PgReply& reply, int row) { return {blob(reply, row, 0), blob(reply, row, 1)}; }

template <class Item, Item (*read)(const PgReply&, int)>
std::vector<Item> all_rows(const PgReply& reply) {
    std::vector<Item> items;
    for (int row = 0; row < PQntuples(reply.rows.get()); ++row) items.push_back(read(reply, row));
    return items;
}

template <class Item, Item (*read)(const PgReply&, int)>
std::optional<Item> first_row(const PgReply& reply) {
    return PQntuples(reply.rows.get()) > 0 ? std::optional(read(reply, 0)) : std::nullopt;
}

/// Executes one command. The object must outlive the task that run() returns.
class PgCommand {
 public:
    PgCommand(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> snapshot)
        : database_(database), snapshot_(std::move(snapshot)) {}

    Task<StoreResult<CommandResult>> run(const DequeueDue& command) {
        const auto excluded_routes = join_with_newlines(command.excluded_routes);
        const auto until_ms = command.until_ms.value_or(far_future_ms);
        auto query =
            make_query(sql().dequeue_due, {static_cast<std::int64_t>(command.limit), command.visibility_timeout,
                                           PgValue::text(excluded_routes), command.from_ms, until_ms});
        return fetch(std::move(query), all_rows<DueRequest, read_due>);
    }

    Task<StoreResult<CommandResult>> run(const FindScanBound& command) {
        auto query = make_query(sql().find_scan_bound, {command.from_ms, static_cast<std::int64_t>(command.offset)});
        return fetch(std::move(query), first_row<std::int64_t, read_time>);
    }

    Task<StoreResult<CommandResult>> run(const Reschedule& command) {
        const std::int64_t after_ms = command.after ? command.after->count() : -1;
        const std::int64_t reset_tries = command.tries == Reschedule::RetryCount::reset ? 1 : 0;
        const std::int64_t unless_dead_lettered = command.unless_dead_lettered ? 1 : 0;
        auto query = make_query(sql().reschedule,
                                {command.id, command.created_ms, after_ms, PgValue::text(stored_reason(command)),
                                 reset_tries, std::int64_t{command.attempt}, unless_dead_lettered,
                                 std::int64_t{command.maybe_executed}, std::int64_t{command.missing_route_count}});
        return fetch(std::move(query), applied_if_any_row);
    }

    Task<StoreResult<CommandResult>> run(const DropRequest& command) {
        auto query = make_query(sql().drop_request, {command.id, command.created_ms});
        return fetch(std::move(query), [](const PgReply&) { return WriteResult::applied; });
    }

    Task<StoreResult<CommandResult>> run(const FindRequest& command) {
        auto query = make_query(sql().find_request, {command.id});
        return fetch(std::move(query), first_row<DeliveryStatus, read_status>);
    }

    Task<StoreResult<CommandResult>> run(const ListDeadLetters& command) {
        const auto after = command.after ? std::string(command.after->begin(), command.after->end()) : std::string();
        auto query =
            make_query(sql().list_dead_letters, {PgValue::blob(after), static_cast<std::int64_t>(command.limit)});
        return fetch(std::move(query), all_rows<DeliveryStatus, read_status>);
    }

    /// Reads the current holder, checks that it is no longer in flight, and replaces it. The last step is a
    /// compare-and-swap, so no database lock is needed between the statements.
    Task<StoreResult<CommandResult>> run(LockEntity command) {
        auto lock_query = make_query(sql().get_entity_lock, {command.entity});
        const auto lock = co_await database_.execute(std::move(lock_query));
        if (!lock) co_return lock.error();
        const bool exists = PQntuples(lock->rows.get()) > 0;
        const auto holder = exists ? blob(*lock, 0, 1) : std::string();
        const std::int64_t expires_ms = exists ? read_pg_ms(lock->rows, 0, 2) : 0;
        const std::string own_id(command.id.begin(), command.id.end());
        if (!holder.empty() && holder != own_id) {
            auto query = make_query(sql().is_running, {PgValue::blob(holder)});
            const auto running = co_await database_.execute(std::move(query));
            if (!running) co_return running.error();
            if (read_pg_bool(running->rows, 0, 0)) co_return CommandResult(LockEntity::Status::busy);
        }
        if (exists && blob(*lock, 0, 0) > command.sequence) co_return CommandResult(LockEntity::Status::superseded);
        auto query = make_query(sql().lock_entity, {command.entity, PgValue::blob(command.sequence), command.id,
                                                    PgValue::blob(holder), command.retention, expires_ms});
        const auto reply = co_await database_.execute(std::move(query));
        if (!reply) co_return reply.error();
        const bool is_acquired = PQntuples(reply->rows.get()) > 0;
        co_return CommandResult(is_acquired ? LockEntity::Status::acquired : LockEntity::Status::busy);
    }

    Task<StoreResult<CommandResult>> run(const AdvanceSequence& command) {
        auto query = make_query(sql().advance_sequence, {command.entity, PgValue::blob(command.sequence),
                                                         command.retention, PgValue::blob(command.replaces)});
        return fetch(std::move(query), [](const PgReply& reply) { return blob(reply, 0, 0); });
    }

    Task<StoreResult<CommandResult>> run(const PutCheckpoint& command) {
        auto query = make_query(sql().put_checkpoint,
                                {command.token.id, command.token.owner, std::int64_t{command.token.attempt},
                                 PgValue::text(command.checkpoint.name), PgValue::text(command.checkpoint.state)});
        return fetch(std::move(query), applied_if_any_row);
    }

    Task<StoreResult<CommandResult>> run(const GetCheckpoint& command) {
        auto query = make_query(sql().get_checkpoint, {command.id, command.created_ms});
        return fetch(std::move(query), first_row<Checkpoint, read_checkpoint>);
    }

    Task<StoreResult<CommandResult>> run(ListRecords command) {
        auto page = co_await list_records(database_, *snapshot_, std::move(command));
        if (!page) co_return page.error();
        co_return CommandResult(std::move(*page));
    }

 private:
    /// Runs one statement and converts its reply with `read`.
    template <class Read>
    Task<StoreResult<CommandResult>> fetch(PgQuery query, Read read) {
        const auto reply = co_await database_.execute(std::move(query));
        if (!reply) co_return reply.error();
        co_return CommandResult(read(*reply));
    }

    const PgCommandStatements& sql() const { return snapshot_->statements->commands; }

    QueryRunner& database_;
    std::shared_ptr<const PartitionSnapshot> snapshot_;
};

}  // namespace

Task<StoreResult<CommandResult>> run_command(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> snapshot,
                                             Command command) {
    PgCommand runner(database, std::move(snapshot));
    auto work = std::visit([&runner](auto& alternative) { return runner.run(std::move(alternative)); }, command);
    co_return co_await std::move(work);
}

}  // namespace oncegate::store
