#include "store/sqlite/session.hpp"

namespace oncegate::store {

StoreResult<std::unique_ptr<SqliteSession>> SqliteSession::open(SqliteConnection connection) {
    if (const auto prepared = connection.prepare_named_statements(); !prepared) return prepared.error();
    return std::unique_ptr<SqliteSession>(new SqliteSession(std::move(connection)));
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
