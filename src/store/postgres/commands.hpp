#pragma once
// The PostgreSQL implementation of store/command.hpp, except Probe, which the backend runs itself.

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "async/task.hpp"
#include "store/postgres/client/handles.hpp"
#include "store/postgres/client/query.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// The interface through which commands use a backend's connection.
class QueryRunner {
 public:
    virtual ~QueryRunner() = default;

    /// Runs a transaction and returns the rows of each of its queries. Connects first if necessary.
    virtual Task<StoreResult<std::vector<PgResult>>> execute(PgTransaction transaction) = 0;

    /// Returns whether the database is a Citus cluster, where a transaction should concern only one key.
    virtual bool is_distributed() const = 0;

    /// Runs one statement as a transaction. The values are encoded before the call returns.
    template <class... Values>
    Task<StoreResult<PgResult>> query(Sql statement, const Values&... values) {
        return first_result(execute(make_transaction(make_query(statement, values...))));
    }

 private:
    static Task<StoreResult<PgResult>> first_result(Task<StoreResult<std::vector<PgResult>>> task) {
        auto results = co_await std::move(task);
        if (!results) co_return results.error();
        co_return std::move(results->front());
    }
};

/// Deletes expired data in bounded steps, and counts records. A process has one instance. Thread-safe.
class Maintenance {
 public:
    Maintenance();

    /// Runs one Reap step, or does nothing if another instance is the maintenance leader.
    Task<StoreResult<Reaped>> reap(QueryRunner& database, Reap command) const;

    /// Estimates the number of records from a sample of table pages, and counts the open ones exactly unless there are
    /// very many.
    Task<StoreResult<std::optional<RecordCounts>>> count_records(QueryRunner& database);

 private:
    const std::string name_;
    /// The fraction of pages to sample in parts per million. It adapts to the size of the table.
    std::atomic<std::int64_t> sample_ppm_ = 10;
};

/// Scans records from newest to oldest, or in ID order if the command has an ID prefix.
/// `command` must outlive the task.
Task<StoreResult<ListRecords::Page>> list_records(QueryRunner& database, const ListRecords& command);

/// Runs `command` as one statement or a short sequence of statements. The arguments must outlive the task.
Task<CallResult> run_command(QueryRunner& database, Maintenance& maintenance, const Call& command);

}  // namespace oncegate::store
