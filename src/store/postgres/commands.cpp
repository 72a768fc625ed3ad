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

/// Beyond every time in a record, and within what the database can hold: the year 9999.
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

/// One command. Lives as long as it takes.
class PgCommand {
 public:
    PgCommand(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> view)
        : database_(database), view_(std::move(view)) {}

    Task<StoreResult<CommandResult>> run(const DequeueDue& command) {
        const auto except = between_lines(command.except);
        const auto until_ms = command.until_ms.value_or(far_future_ms);
        auto query = query_of(sql().dequeue_due, {static_cast<std::int64_t>(command.limit), command.hold_for,
                                                  PgValue::text(except), command.from_ms, until_ms});
        return fetch(std::move(query), all_rows<DueRequest, read_due>);
    }

    Task<StoreResult<CommandResult>> run(const FindScanBound& command) {
        auto query = query_of(sql().find_scan_bound, {command.from_ms, static_cast<std::int64_t>(command.places)});
        return fetch(std::move(query), first_row<std::int64_t, read_time>);
    }

    Task<StoreResult<CommandResult>> run(const Reschedule& command) {
        const std::int64_t after_ms = command.after ? command.after->count() : -1;
        const std::int64_t anew = command.tries == Reschedule::RetryCount::reset ? 1 : 0;
        const std::int64_t unless_dead_lettered = command.unless_dead_lettered ? 1 : 0;
        auto query = query_of(sql().reschedule,
                              {command.id, command.created_ms, after_ms, PgValue::text(stored_reason(command)), anew,
                               std::int64_t{command.attempt}, unless_dead_lettered,
                               std::int64_t{command.maybe_executed}, std::int64_t{command.missing_route_count}});
        return fetch(std::move(query), applied_if_any_row);
    }

    Task<StoreResult<CommandResult>> run(const DropRequest& command) {
        auto query = query_of(sql().drop_request, {command.id, command.created_ms});
        return fetch(std::move(query), [](const PgReply&) { return WriteResult::applied; });
    }

    Task<StoreResult<CommandResult>> run(const FindRequest& command) {
        auto query = query_of(sql().find_request, {command.id});
        return fetch(std::move(query), first_row<DeliveryStatus, read_status>);
    }

    Task<StoreResult<CommandResult>> run(const ListDeadLetters& command) {
        const auto after = command.after ? std::string(command.after->begin(), command.after->end()) : std::string();
        auto query =
            query_of(sql().list_dead_letters, {PgValue::blob(after), static_cast<std::int64_t>(command.limit)});
        return fetch(std::move(query), all_rows<DeliveryStatus, read_status>);
    }

    /// Looks who has the turn, whether that one is still at it, and puts our name in its place: the last step fails
    /// when somebody was quicker, so no lock is held between them.
    Task<StoreResult<CommandResult>> run(LockEntity command) {
        auto question = query_of(sql().get_entity_lock, {command.entity});
        const auto turn = co_await database_.execute(std::move(question));
        if (!turn) co_return turn.error();
        std::string holder;
        if (PQntuples(turn->rows.get()) > 0) {
            if (blob(*turn, 0, 0) > command.sequence) co_return CommandResult(LockEntity::Status::superseded);
            holder = blob(*turn, 0, 1);
        }
        const std::string ours(command.id.begin(), command.id.end());
        if (!holder.empty() && holder != ours) {
            auto query = query_of(sql().is_running, {PgValue::blob(holder)});
            const auto running = co_await database_.execute(std::move(query));
            if (!running) co_return running.error();
            if (read_pg_bool(running->rows, 0, 0)) co_return CommandResult(LockEntity::Status::busy);
        }
        auto query = query_of(sql().lock_entity, {command.entity, PgValue::blob(command.sequence), command.id,
                                                  PgValue::blob(holder), command.remember});
        const auto taken = co_await database_.execute(std::move(query));
        if (!taken) co_return taken.error();
        const bool ours_now = PQntuples(taken->rows.get()) > 0;
        co_return CommandResult(ours_now ? LockEntity::Status::taken : LockEntity::Status::busy);
    }

    Task<StoreResult<CommandResult>> run(const AdvanceSequence& command) {
        auto query =
            query_of(sql().advance_sequence, {command.entity, PgValue::blob(command.sequence), command.remember});
        return fetch(std::move(query), applied_if_any_row);
    }

    Task<StoreResult<CommandResult>> run(const PutCheckpoint& command) {
        auto query = query_of(sql().put_checkpoint,
                              {command.token.id, command.token.owner, std::int64_t{command.token.attempt},
                               PgValue::text(command.checkpoint.name), PgValue::text(command.checkpoint.state)});
        return fetch(std::move(query), applied_if_any_row);
    }

    Task<StoreResult<CommandResult>> run(const GetCheckpoint& command) {
        auto query = query_of(sql().get_checkpoint, {command.id, command.created_ms});
        return fetch(std::move(query), first_row<Checkpoint, read_checkpoint>);
    }

    Task<StoreResult<CommandResult>> run(ListRecords command) {
        auto page = co_await list_records(database_, *view_, std::move(command));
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

    const PgCommandStatements& sql() const { return view_->statements->commands; }

    QueryRunner& database_;
    std::shared_ptr<const PartitionSnapshot> view_;
};

}  // namespace

Task<StoreResult<CommandResult>> run_command(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> view,
                                             Command command) {
    PgCommand one(database, std::move(view));
    auto work = std::visit([&one](auto& what) { return one.run(std::move(what)); }, command);
    co_return co_await std::move(work);
}

}  // namespace oncegate::store
