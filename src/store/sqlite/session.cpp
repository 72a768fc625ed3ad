#include "store/sqlite/session.hpp"

#include "store/sqlite/schema.hpp"

namespace oncegate::store {

StoreResult<std::unique_ptr<SqliteSession>> SqliteSession::open(SqliteConnection connection) {
    if (const auto prepared = connection.prepare_named_statements(); !prepared) return prepared.error();
    return std::unique_ptr<SqliteSession>(new SqliteSession(std::move(connection)));
}

StoreResult<std::unique_ptr<SqliteSession>> SqliteSession::open_in_memory() {
    auto connection = SqliteConnection::open_in_memory();
    if (!connection) return connection.error();
    if (const auto migrated = run_migrations(*connection, ":memory:"); !migrated) return migrated.error();
    return open(std::move(*connection));
}

std::vector<CallResult> SqliteSession::apply(const Batch& batch, std::int64_t now_ms) {
    const auto fail_all = [&](const StoreError& error) {
        connection_.run("ROLLBACK");
        return std::vector<CallResult>(batch.size(), error);
    };
    if (const auto started = connection_.execute(SqliteSql::begin_write); !started) return fail_all(started.error());
    std::vector<CallResult> results;
    for (const auto& operation : batch) {
        const auto* error = std::get_if<StoreError>(&results.emplace_back(execute(operation, now_ms)));
        if (error != nullptr && aborts_transaction(*error)) return fail_all(*error);
    }
    if (const auto committed = commit(); !committed) return fail_all(committed.error());
    return results;
}

bool SqliteSession::aborts_transaction(const StoreError& error) const {
    const bool is_operation_error = error.kind == StoreError::Kind::rejected ||
                                    error.kind == StoreError::Kind::unreadable ||
                                    error.kind == StoreError::Kind::overloaded;
    return !is_operation_error || !connection_.in_transaction();
}

StoreResult<void> SqliteSession::commit() {
    const auto committed = connection_.execute(SqliteSql::commit);
    if (committed) return {};
    auto error = committed.error();
    // The commit may have reached the disk even though the WAL write or fsync failed.
    if (error.kind != StoreError::Kind::timeout) error.certainty = StoreError::Certainty::uncertain;
    if (connection_.in_transaction()) connection_.run("ROLLBACK");
    return error;
}

}  // namespace oncegate::store
