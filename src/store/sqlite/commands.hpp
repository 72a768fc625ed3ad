#pragma once
// Commands on an SQLite file (store/command.hpp): kept requests, turns, checkpoints and the listing of records. Inside
// a transaction that the caller holds, as SqliteRecords is. Requests and checkpoints go with their records by the
// schema's triggers, so they expire when those do.

#include <cstddef>
#include <cstdint>
#include <utility>

#include "store/command.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/listing.hpp"

namespace oncegate::store {

struct SqliteCommandStatements {
    /// A fault when the schema is not there.
    static StoreResult<SqliteCommandStatements> prepare(SqliteConnection& connection);

    SqliteStatement due;  ///< requests, the longest due first
    SqliteStatement find_scan_bound;
    SqliteStatement mark_taken;
    SqliteStatement reschedule;
    SqliteStatement drop_request;
    SqliteStatement find_request;
    SqliteStatement list_dead_letters;
    SqliteStatement get_entity_lock;  ///< whether something newer was delivered, and whether another record is at it
    SqliteStatement lock_entity;
    SqliteStatement advance_sequence;
    SqliteStatement purge_entity_locks;  ///< a number of those that have expired and nobody has
    SqliteStatement put_checkpoint;
    SqliteStatement get_checkpoint;
};

class SqliteCommands {
 public:
    /// Prepares every statement; a fault when the schema is not there. `connection` must outlive the object.
    static StoreResult<SqliteCommands> prepare(SqliteConnection& connection);

    /// A fault of kind `refused` concerns this command alone and has changed nothing; after any other, the transaction
    /// must be rolled back.
    StoreResult<CommandResult> run(const Command& command, std::int64_t now_ms);

    /// Removes at most `limit` turns that have expired and that nobody has; how many there were.
    StoreResult<std::size_t> purge_entity_locks(std::size_t limit, std::int64_t now_ms);

 private:
    SqliteCommands(SqliteConnection& connection, SqliteCommandStatements statements, SqliteListing listing)
        : db_(&connection), sql_(std::move(statements)), listing_(std::move(listing)) {}

    StoreResult<CommandResult> run(const DequeueDue& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const FindScanBound& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const Reschedule& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const DropRequest& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const FindRequest& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const ListDeadLetters& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const LockEntity& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const AdvanceSequence& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const PutCheckpoint& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const GetCheckpoint& command, std::int64_t now_ms);
    StoreResult<CommandResult> run(const ListRecords& command, std::int64_t now_ms);

    SqliteConnection* db_;
    SqliteCommandStatements sql_;
    SqliteListing listing_;
};

}  // namespace oncegate::store
