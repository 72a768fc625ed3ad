#pragma once
// The interface through which commands use a backend's connection.

#include <utility>
#include <vector>

#include "async/task.hpp"
#include "store/operation.hpp"
#include "store/postgres/client/handles.hpp"
#include "store/postgres/client/query.hpp"

namespace oncegate::store {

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

}  // namespace oncegate::store
