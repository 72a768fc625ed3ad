#pragma once
// The connection of the PostgreSQL backend, as commands see it.

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "async/task.hpp"
#include "store/operation.hpp"
#include "store/postgres/client/handles.hpp"
#include "store/postgres/client/query.hpp"
#include "store/postgres/rows.hpp"

namespace oncegate::store {

/// The interface through which commands use a backend's connection.
class QueryRunner {
 public:
    virtual ~QueryRunner() = default;

    /// Runs a transaction and returns the rows of each of its queries. Connects first if necessary. On Citus, it runs
    /// in the partition of the command, or in that of the record `other` if that is set.
    virtual Task<StoreResult<std::vector<PgResult>>> execute(PgTransaction transaction,
                                                             std::optional<RecordId> other = {}) = 0;

    /// Returns the number of partitions, which is 1 on a single server.
    virtual std::size_t partition_count() const = 0;

    /// Runs one statement as a transaction. The values are encoded before the call returns.
    template <class... Values>
    Task<StoreResult<PgResult>> query(Sql statement, const Values&... values) {
        return last_result(execute(make_transaction(make_query(statement, values...))));
    }

    /// Runs one statement, which the server cancels after `timeout` unless that is zero.
    Task<StoreResult<PgResult>> query_within(milliseconds timeout, PgQuery statement) {
        PgTransaction transaction;
        if (timeout.count() > 0) transaction.queries.push_back(make_query(Sql::set_timeout, timeout));
        transaction.queries.push_back(std::move(statement));
        return last_result(execute(std::move(transaction)));
    }

    /// Returns the store's time in milliseconds.
    Task<StoreResult<std::int64_t>> read_clock() {
        const auto clock = co_await query(Sql::read_clock);
        if (!clock) co_return clock.error();
        co_return PgRow(*clock).integer();
    }

 private:
    static Task<StoreResult<PgResult>> last_result(Task<StoreResult<std::vector<PgResult>>> task) {
        auto results = co_await std::move(task);
        if (!results) co_return results.error();
        co_return std::move(results->back());
    }
};

template <class T>
bool is_timeout(const StoreResult<T>& result) {
    return !result && result.error().kind == StoreError::Kind::timeout;
}

}  // namespace oncegate::store
