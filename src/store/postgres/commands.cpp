#include "store/postgres/commands.hpp"

#include <algorithm>
#include <functional>
#include <numeric>
#include <span>
#include <type_traits>

#include "store/citus/placement.hpp"
#include "store/postgres/rows.hpp"

namespace oncegate::store {
namespace {

/// The number of scan steps in which DequeueDue tries to reach its limit, if rows are locked or dequeued by others.
constexpr int max_dequeue_searches = 4;
/// A request that is made due immediately becomes visible only when its transaction commits.
constexpr milliseconds queue_overlap{1'000};
/// The stored requests may need longer than the store's timeout to arrive, and would then never be delivered.
constexpr milliseconds dequeue_input_grace{1'000};

WriteResult applied_if_any_row(const PgResult& rows) {
    return row_count(rows) > 0 ? WriteResult::applied : WriteResult::stale;
}

template <auto read>
auto all_rows(const PgResult& rows) {
    std::vector<std::invoke_result_t<decltype(read), PgRow&>> items;
    for (auto& row : pg_rows(rows)) items.push_back(read(row));
    return items;
}

template <auto read>
auto first_row(const PgResult& rows) {
    PgRow row(rows);
    return row_count(rows) > 0 ? std::optional(read(row)) : std::nullopt;
}

/// A row of find_due_requests.sql.
struct DueCandidate {
    RecordId id{};
    std::int64_t due_ms = 0;
    std::uint32_t tries = 0;
    std::string route;
};

DueCandidate read_candidate(ScanRow row) {
    return {row.rest.full_id(), row.time_ms, row.rest.count(), row.rest.text()};
}

/// Executes one command. The object and the command must outlive the task that run() returns.
class PgCommand {
 public:
    using Reply = Task<CallResult>;

    PgCommand(QueryRunner& database, Maintenance& maintenance) : database_(database), maintenance_(maintenance) {}

    Reply run(const DequeueDue& command) {
        const std::vector<PgText> excluded_routes(command.excluded_routes.begin(), command.excluded_routes.end());
        const auto now_ms = co_await database_.read_clock();
        if (!now_ms) co_return now_ms.error();
        std::vector<DueRequest> due;
        Scan scan{Sql::find_due_requests, {pg_parameter(excluded_routes)}, *now_ms, *now_ms, queue_overlap};
        scan.process = [&](std::span<const ScanRow> rows) { return dequeue(rows, command.visibility_timeout, due); };
        for (int searches = 0; searches < max_dequeue_searches && due.size() < command.limit; ++searches) {
            scan.limit = command.limit - due.size();
            const auto more = co_await maintenance_.scan_queue(database_, scan, command.excluded_routes);
            if (!more && due.empty()) co_return more.error();
            if (!more || !*more) break;
        }
        co_return due;
    }

    /// DequeueDue limits its own work, so it needs no bounds.
    static Reply run(const FindScanBound&) { co_return FindScanBound::Output(); }

    Reply run(const Reschedule& command) {
        return convert(
            database_.query(Sql::reschedule, command.id, command.created_ms, command.attempt,
                            command.unless_dead_lettered, command.after.value_or(milliseconds(0)), !command.after,
                            PgText(core::cause_name(command.cause.kind)), command.cause.status,
                            PgText(command.cause.note), command.tries == Reschedule::RetryCount::reset,
                            command.maybe_executed, command.missing_route_count),
            applied_if_any_row);
    }

    Reply run(const DropRequest& command) {
        return convert(database_.query(Sql::drop_request, command.id, command.created_ms),
                       [](const PgResult&) { return WriteResult::applied; });
    }

    Reply run(const FindRequest& command) {
        return convert(database_.query(Sql::find_request, command.id), first_row<read_status>);
    }

    Reply run(const ListDeadLetters& command) {
        std::string after;
        if (command.after) append_short_id(after, *command.after);
        return convert(database_.query(Sql::list_dead_letters, after, command.limit), all_rows<read_status>);
    }

    Reply run(const FindEarlierRequest& command) {
        return convert(
            database_.query(Sql::find_earlier_request, full_id(command.entity), command.sequence, command.created_ms),
            first_row<read_status>);
    }

    /// Reads the current holder, checks that it is no longer in flight, and replaces it. The last step is a
    /// compare-and-swap, so no database lock is needed between the statements.
    Reply run(const LockEntity& command) {
        const auto lock = co_await database_.query(Sql::get_entity_lock, command.entity);
        if (!lock) co_return lock.error();
        std::int64_t expires_ms = 0;
        if (row_count(*lock) > 0) {
            PgRow row(*lock);
            const auto sequence = row.bytes();
            const auto holder = row.id();
            expires_ms = row.integer();
            if (holder != masked_id(command.id)) {
                const std::vector<RecordId> holders{holder};
                const auto running = co_await find_running_holders(database_, holders);
                if (!running) co_return running.error();
                const bool is_waiting = std::ranges::count(command.waiting, holder, masked_id) > 0;
                if (!running->empty()) co_return is_waiting ? LockEntity::Status::deadlock : LockEntity::Status::busy;
            }
            if (sequence > command.sequence) co_return LockEntity::Status::superseded;
        }
        const auto acquired = co_await database_.query(Sql::lock_entity, command.entity, command.sequence, command.id,
                                                       command.retention, expires_ms);
        if (!acquired) co_return acquired.error();
        co_return row_count(*acquired) > 0 ? LockEntity::Status::acquired : LockEntity::Status::busy;
    }

    Reply run(const AdvanceSequence& command) {
        auto transaction = make_transaction(make_query(Sql::get_entity_lock, command.entity),
                                            make_query(Sql::advance_sequence, command.entity, command.sequence,
                                                       command.retention, command.undoes_version));
        const auto results = co_await database_.execute(std::move(transaction));
        if (!results) co_return results.error();
        AdvanceSequence::Output output;
        if (row_count(results->front()) > 0) output.previous = PgRow(results->front()).bytes();
        if (row_count(results->back()) > 0) output.version = PgRow(results->back()).integer();
        co_return output;
    }

    Reply run(const ListRoutes&) { return convert(database_.query(Sql::list_routes), all_rows<read_stored_route>); }

    Reply run(const PutRoutes& command) {
        PgTransaction transaction;
        for (const auto& row : command.rows)
            transaction.queries.push_back(make_query(Sql::put_route, PgText(row.id), PgText(row.settings)));
        return convert(database_.execute(std::move(transaction)),
                       [](const std::vector<PgResult>&) { return PutRoutes::Output(); });
    }

    Reply run(const ListRecords& command) { return convert(list_records(database_, command)); }
    Reply run(const Reap& command) { return convert(maintenance_.reap(database_, command)); }
    Reply run(const CountRecords&) { return convert(maintenance_.count_records(database_)); }

    /// The backend runs probes and batched calls itself.
    template <class C>
    requires(is_batched_call<C> || std::is_same_v<C, Probe>) static Reply run(const C&) {
        co_return not_applied(StoreError::Kind::rejected, "the call is not a command");
    }

 private:
    /// Dequeues the candidates that no other instance has dequeued, and appends them to `due`, most overdue first.
    Task<StoreResult<std::size_t>> dequeue(std::span<const ScanRow> found, milliseconds visibility_timeout,
                                           std::vector<DueRequest>& due) {
        std::vector<DueCandidate> candidates;
        for (const auto& row : found) candidates.push_back(read_candidate(row));
        // One transaction saves commits, and must lock its rows in ID order.
        std::vector<std::size_t> order(candidates.size());
        std::iota(order.begin(), order.end(), 0);
        std::ranges::sort(order, {}, [&](std::size_t index) { return masked_id(candidates[index].id); });
        PgTransaction transaction;
        transaction.input_grace = dequeue_input_grace;
        for (const auto index : order) {
            const auto& candidate = candidates[index];
            transaction.queries.push_back(
                make_query(Sql::dequeue_request, candidate.id, candidate.due_ms, candidate.tries, visibility_timeout));
        }
        const auto results = co_await database_.execute(std::move(transaction));
        if (!results) co_return results.error();
        for (std::size_t index = 0; index < candidates.size(); ++index) {
            const auto& rows = (*results)[static_cast<std::size_t>(std::ranges::find(order, index) - order.begin())];
            PgRow row(rows);
            if (row_count(rows) > 0)
                due.push_back(read_due_request(candidates[index].id, candidates[index].route, row));
        }
        co_return candidates.size();
    }

    /// Awaits `task` and converts its value to the command's output with `read`.
    template <class T, class Read = std::identity>
    static Reply convert(Task<StoreResult<T>> task, Read read = {}) {
        auto result = co_await std::move(task);
        if (!result) co_return result.error();
        co_return read(std::move(*result));
    }

    QueryRunner& database_;
    Maintenance& maintenance_;
};

}  // namespace

Task<StoreResult<std::vector<RecordId>>> find_running_holders(QueryRunner& database, std::vector<RecordId> holders) {
    std::map<std::size_t, std::vector<RecordId>> groups;
    for (const auto& id : holders) groups[partition_of(id, database.partition_count())].push_back(id);
    std::vector<RecordId> running;
    for (const auto& group : groups) {
        auto transaction = make_transaction(make_query(Sql::find_running_holders, group.second));
        const std::optional<RecordId> member = group.second.front();
        const auto results = co_await database.execute(std::move(transaction), member);
        if (!results) co_return results.error();
        for (auto row : pg_rows(results->front())) running.push_back(row.id());
    }
    co_return running;
}

Task<CallResult> run_command(QueryRunner& database, Maintenance& maintenance, const Call& command) {
    PgCommand runner(database, maintenance);
    auto work = std::visit([&runner](const auto& alternative) { return runner.run(alternative); }, command);
    co_return co_await std::move(work);
}

}  // namespace oncegate::store
