#include "store/postgres/commands.hpp"

#include <algorithm>
#include <functional>
#include <map>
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

template <auto read>
auto all_rows(const PgResult& rows) {
    std::vector<std::invoke_result_t<decltype(read), PgRow&>> items;
    for (auto& row : pg_rows(rows)) items.push_back(read(row));
    return items;
}

/// Indexes rows by the ID in their first column, which remains to be read.
std::map<RecordId, PgRow> rows_by_id(const PgResult& result) {
    std::map<RecordId, PgRow> rows;
    for (const auto& row : pg_rows(result)) rows.emplace(PgRow(row).id(), row);
    return rows;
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
        Dequeued due;
        Scan scan{Sql::find_due_requests, {}, *now_ms, *now_ms, queue_overlap};
        scan.parameters = {pg_parameter(excluded_routes), pg_parameter(command.excluded_entities)};
        const auto exclusions = command.exclusions();
        scan.process = [&](std::span<const ScanRow> rows) { return dequeue(rows, command, *now_ms, due); };
        for (int searches = 0; searches < max_dequeue_searches && due.requests.size() < command.limit; ++searches) {
            scan.limit = command.limit - due.requests.size();
            const auto more = co_await maintenance_.scan_queue(database_, scan, exclusions);
            if (!more && due.requests.empty()) co_return more.error();
            if (!more || !*more || due.bytes >= command.max_bytes) break;
        }
        co_return std::move(due.requests);
    }

    /// DequeueDue limits its own work, so it needs no bounds.
    static Reply run(const FindScanBound&) { co_return FindScanBound::Output(); }

    Reply run(const ListDeadLetters& command) {
        std::string after;
        if (command.after) append_short_id(after, *command.after);
        return convert(database_.query(Sql::list_dead_letters, after, command.limit), all_rows<read_status>);
    }

    Reply run(const ReadSequence& command) {
        return convert(database_.query(Sql::get_entity_lock, command.entity), [](const PgResult& rows) {
            return row_count(rows) > 0 ? std::optional(PgRow(rows).text()) : std::nullopt;
        });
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
    Reply run(const ReadCounts&) { return convert(read_published_counts(database_)); }

    /// The backend runs these calls in other ways.
    template <class C>
        requires(is_batched_call<C> || is_call_among<C, Probe, LockEntity, AdvanceSequence, FindAdjacentRequests>)
    static Reply run(const C&) {
        co_return not_applied(StoreError::Kind::rejected, "the call is not a command");
    }

 private:
    struct Dequeued {
        std::vector<DueRequest> requests;  ///< Most overdue first.
        std::size_t bytes = 0;
    };

    /// Dequeues those rows of find_due_requests.sql that fit and that no other instance has dequeued, and appends them
    /// to `due`. Returns the number of rows that fit.
    Task<StoreResult<std::size_t>> dequeue(std::span<const ScanRow> found, const DequeueDue& command,
                                           std::int64_t now_ms, Dequeued& due) {
        std::vector<RecordId> ids;
        auto bytes = due.bytes;
        for (auto row : found) {
            if (bytes > 0 && bytes >= command.max_bytes) break;
            ids.push_back(row.id);
            bytes += row.rest.count();
        }
        // A dequeue only distributes the work, so a crash of the database may undo it.
        auto transaction = make_transaction(make_query(Sql::commit_asynchronously),
                                            make_query(Sql::dequeue_requests, ids, now_ms, command.visibility_timeout),
                                            make_query(Sql::lookup_batch, ids, false));
        transaction.input_grace = dequeue_input_grace;
        const auto results = co_await database_.execute(std::move(transaction));
        if (!results) co_return results.error();
        auto requests = rows_by_id(results->at(1));
        const auto records = rows_by_id(results->at(2));
        for (const auto& id : ids) {
            if (!requests.contains(id) || !records.contains(id)) continue;
            const auto record = read_pg_record(records.at(id));
            auto& row = requests.at(id);
            row.id();
            auto& added = due.requests.emplace_back(read_due_request(record.id, record.stored.route, row));
            added.record = due_record(record);
            due.bytes += added.request.size();
        }
        co_return ids.size();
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

Task<StoreResult<std::vector<PgResult>>> query_partitions(QueryRunner& database, Sql statement,
                                                          std::vector<RecordId> ids) {
    std::map<std::size_t, std::vector<RecordId>> groups;
    for (const auto& id : ids) groups[partition_of(id, database.partition_count())].push_back(id);
    std::vector<PgResult> all;
    for (const auto& group : groups) {
        auto transaction = make_transaction(make_query(statement, group.second));
        const std::optional<RecordId> member = group.second.front();
        auto results = co_await database.execute(std::move(transaction), member);
        if (!results) co_return results.error();
        all.push_back(std::move(results->front()));
    }
    co_return std::move(all);
}

Task<StoreResult<std::vector<RecordId>>> find_running_holders(QueryRunner& database, std::vector<RecordId> holders) {
    const auto results = co_await query_partitions(database, Sql::find_running_holders, std::move(holders));
    if (!results) co_return results.error();
    std::vector<RecordId> running;
    for (const auto& result : *results) {
        for (auto row : pg_rows(result)) running.push_back(row.id());
    }
    co_return running;
}

Task<CallResult> run_command(QueryRunner& database, Maintenance& maintenance, const Call& command) {
    PgCommand runner(database, maintenance);
    co_return co_await std::visit([&runner](const auto& alternative) { return runner.run(alternative); }, command);
}

}  // namespace oncegate::store
