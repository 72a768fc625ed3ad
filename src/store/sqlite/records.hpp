#pragma once
// The record table of an SQLite file: applies one operation at a time inside a transaction that the caller holds. What
// an operation means is record_rules' business; this is where rows are read and written. What lies beside a record (its
// request, its checkpoint) goes with it by the schema's triggers (003_requests).

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "store/backend.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/rows.hpp"
#include "store/sqlite/statements.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {

class SqliteRecords {
 public:
    /// Prepares every statement; a fault when the schema is not there. `connection` must outlive the object.
    static StoreResult<SqliteRecords> prepare(SqliteConnection& connection);

    /// Inside a transaction. A fault of kind `refused` concerns this operation alone and has changed nothing; after any
    /// other, the transaction must be rolled back.
    OperationResult apply(const Operation& operation, std::int64_t now_ms);

    /// One bounded step of removal, inside a transaction.
    StoreResult<Reaped> reap(std::size_t limit, std::int64_t now_ms);

    /// The notes of withdrawals within the window, inside a transaction.
    StoreResult<Invalidations> withdrawn(std::int64_t now_ms);

 private:
    SqliteRecords(SqliteConnection& connection, SqliteStatements statements)
        : connection_(&connection), sql_(std::move(statements)) {}

    OperationResult run(const Claim& operation, std::int64_t now_ms);
    OperationResult run(const Complete& operation, std::int64_t now_ms);
    OperationResult run(const Release& operation, std::int64_t now_ms);
    OperationResult run(const MarkUnknown& operation, std::int64_t now_ms);
    OperationResult run(const Renew& operation, std::int64_t now_ms);
    OperationResult run(const PutChunk& operation, std::int64_t now_ms);
    OperationResult run(const Lookup& operation, std::int64_t now_ms);
    OperationResult run(const GetChunk& operation, std::int64_t now_ms);
    OperationResult run(const Delete& operation, std::int64_t now_ms);

    StoreResult<std::optional<SqliteRow>> find(const RecordId& id);
    StoreResult<Record> read_record(const RecordId& id, const SqliteRow& found, core::State state, std::int64_t now_ms);
    std::optional<StoreError> keep_request(const Claim& operation, const StoredRecord& row);
    /// Whether the record's request is still to be sent.
    StoreResult<bool> request_waits(const SqliteRow& found);
    OperationResult insert(const Claim& operation, const StoredRecord& row, const Claimed& claimed);
    OperationResult replace(const SqliteRow& found, const StoredRecord& row, const Claimed& claimed);

    /// Runs a statement that returns no rows; the fault, if any.
    std::optional<StoreError> write(SqliteStatement& statement);
    std::optional<StoreError> remove_row(std::int64_t rowid);
    std::optional<StoreError> remove_chunks(const RecordId& id);
    /// At most `limit` of a record's pieces; how many there were to remove.
    StoreResult<std::size_t> remove_some_chunks(const RecordId& id, std::size_t limit);
    std::optional<StoreError> bury_row(const SqliteRow& row);
    std::optional<StoreError> note_withdrawal(const Delete& operation, std::int64_t now_ms);
    std::optional<StoreError> forget_old_withdrawals(std::int64_t now_ms);

    SqliteConnection* connection_;
    SqliteStatements sql_;
};

}  // namespace oncegate::store
