#pragma once
// Runs store calls on an SQLite database that exists only in memory.

#include "store/sqlite/schema.hpp"
#include "store/sqlite/session.hpp"

namespace oncegate::test {

/// Creates an empty database with the current schema. Throws std::logic_error on failure.
inline std::unique_ptr<store::SqliteSession> open_memory_session() {
    auto connection = store::SqliteConnection::open_with_flags(":memory:", SQLITE_OPEN_READWRITE, ":memory:");
    store::run_migrations(connection.value(), ":memory:").value();
    auto session = store::SqliteSession::open(std::move(*connection));
    return std::move(session.value());
}

/// Applies the batch in one transaction and returns one result per call, as Backend::apply does.
inline std::vector<store::CallResult> apply_batch(store::SqliteSession& session, const store::Batch& batch,
                                                  std::int64_t now_ms) {
    const auto fail_all = [&](const store::StoreError& error) {
        session.connection().run("ROLLBACK");
        return std::vector<store::CallResult>(batch.size(), error);
    };
    if (const auto started = session.connection().execute(store::SqliteSql::begin_write); !started)
        return fail_all(started.error());
    std::vector<store::CallResult> results;
    for (const auto& call : batch) {
        const auto* error = std::get_if<store::StoreError>(&results.emplace_back(session.execute(call, now_ms)));
        if (error != nullptr && session.aborts_transaction(*error)) return fail_all(*error);
    }
    if (const auto committed = session.commit(); !committed) return fail_all(committed.error());
    return results;
}

}  // namespace oncegate::test
