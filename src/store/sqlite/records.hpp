#pragma once
// Reads and writes the SQLite record table according to the rules in store/transitions. All functions run inside the
// caller's transaction. Triggers delete a record's stored request and checkpoint with it (schema/009_baseline).

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "store/backend.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/rows.hpp"
#include "store/sqlite/statements.hpp"
#include "store/store.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {

class SqliteRecords {
 public:
    /// Prepares all statements. Fails if the schema is missing. `connection` must outlive the object.
    static StoreResult<SqliteRecords> prepare(SqliteConnection& connection);

    /// Applies one operation. A `rejected` or `unreadable` error affects only this operation and changes nothing. After
    /// any other error, the caller must roll back the transaction.
    CallResult apply(const Call& operation, std::int64_t now_ms);

    /// Deletes expired records and invalidations.
    StoreResult<Reaped> reap(const Reap& command, std::int64_t now_ms);

    /// Returns the invalidations within invalidation_window.
    StoreResult<Invalidations> invalidations(std::int64_t now_ms);

 private:
    SqliteRecords(SqliteConnection& connection, SqliteStatements statements)
        : db_(&connection), sql_(std::move(statements)) {}

    CallResult run(const Claim& operation, std::int64_t now_ms);
    CallResult run(const Complete& operation, std::int64_t now_ms);
    CallResult run(const Release& operation, std::int64_t now_ms);
    CallResult run(const MarkUnknown& operation, std::int64_t now_ms);
    CallResult run(const Renew& operation, std::int64_t now_ms);
    CallResult run(const PutChunk& operation, std::int64_t now_ms);
    CallResult run(const Lookup& operation, std::int64_t now_ms);
    CallResult run(const GetChunk& operation, std::int64_t now_ms);
    CallResult run(const Delete& operation, std::int64_t now_ms);

    StoreResult<std::optional<SqliteRow>> find(const RecordId& id);
    StoreResult<Record> read_record(const RecordId& id, const SqliteRow& found, core::State state, std::int64_t now_ms);
    /// Calls `write(row)` if the transition rules allow the owner to apply `operation` to the current row.
    template <class OwnerOperation, class Write>
    CallResult fenced_write(const OwnerOperation& operation, Write write);

    // These functions return the result of their last statement.
    StoreResult<std::size_t> store_request(const Claim& operation, const StoredRecord& row);
    /// Inserts `row`, or replaces `previous` and deletes the chunks of its earlier attempts.
    StoreResult<std::size_t> store_attempt(const RecordId& id, const StoredRecord& row,
                                           const std::optional<SqliteRow>& previous);
    StoreResult<std::size_t> remove_with_chunks(const SqliteRow& row);

    SqliteConnection* db_;
    SqliteStatements sql_;
};

}  // namespace oncegate::store
