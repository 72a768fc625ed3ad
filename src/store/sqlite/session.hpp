#pragma once
// Runs store operations and commands synchronously on one SQLite connection. `now_ms` is the store's time in
// milliseconds since the Unix epoch; a session never reads a clock. Only one thread may use a session at a time.

#include <cstdint>
#include <memory>
#include <utility>

#include "store/backend.hpp"
#include "store/sqlite/connection.hpp"

namespace oncegate::store {

class SqliteSession {
 public:
    /// Prepares all statements on `connection`. Fails if the schema is missing.
    static StoreResult<std::unique_ptr<SqliteSession>> open(SqliteConnection connection);

    /// Runs one call inside a transaction that the caller has begun, so that several batches can share a commit.
    CallResult execute(const Call& call, std::int64_t now_ms);

    /// Returns whether the caller must roll back after execute() returned `error`. Other errors affect only that call.
    bool aborts_transaction(const StoreError& error) const;

    /// Commits the current transaction, or rolls it back if that fails.
    StoreResult<void> commit();

    /// While `is_full` is set, a claim that would create a record fails as `overloaded`.
    void set_disk_full(bool is_full) { is_disk_full_ = is_full; }

    SqliteConnection& connection() { return connection_; }

 private:
    explicit SqliteSession(SqliteConnection connection) : connection_(std::move(connection)) {}

    SqliteConnection connection_;
    bool is_disk_full_ = false;
};

}  // namespace oncegate::store
