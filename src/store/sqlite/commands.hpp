#pragma once
// The SQLite implementation of store/command.hpp. Commands run inside the caller's transaction. Triggers delete stored
// requests and checkpoints together with their record, so they need no separate expiry.

#include <cstddef>
#include <cstdint>
#include <utility>

#include "store/sqlite/connection.hpp"
#include "store/sqlite/listing.hpp"
#include "store/sqlite/records.hpp"
#include "store/store.hpp"

namespace oncegate::store {

struct SqliteCommandStatements {
    /// Prepares all statements. Fails if the schema is missing.
    static StoreResult<SqliteCommandStatements> prepare(SqliteConnection& connection);

    SqliteStatement due;  ///< selects due requests, most overdue first
    SqliteStatement find_scan_bound;
    SqliteStatement mark_dequeued;
    SqliteStatement reschedule;
    SqliteStatement drop_request;
    SqliteStatement find_request;
    SqliteStatement list_dead_letters;
    SqliteStatement find_earlier_request;
    SqliteStatement get_entity_lock;  ///< selects whether the message is superseded and whether the lock is busy
    SqliteStatement lock_entity;
    SqliteStatement get_sequence;
    SqliteStatement advance_sequence;
    SqliteStatement purge_entity_locks;  ///< deletes a limited number of expired locks that are not held
    SqliteStatement put_checkpoint;
    SqliteStatement get_checkpoint;
    SqliteStatement count_open_records;
    SqliteStatement list_routes;
    SqliteStatement merge_route;
    SqliteStatement delete_route;
    SqliteStatement list_instances;
    SqliteStatement put_instance;
    SqliteStatement delete_instance;
};

class SqliteCommands {
 public:
    /// Prepares all statements. Fails if the schema is missing. `connection` must outlive the object.
    static StoreResult<SqliteCommands> prepare(SqliteConnection& connection);

    /// Runs a command. A `rejected` error affects only this command and changes nothing. After any other error, the
    /// caller must roll back the transaction. `records` must use the same connection.
    CallResult run(const Call& command, SqliteRecords& records, std::int64_t now_ms);

 private:
    SqliteCommands(SqliteConnection& connection, SqliteCommandStatements statements, SqliteListing listing)
        : db_(&connection), sql_(std::move(statements)), listing_(std::move(listing)) {}

    CallResult run(const DequeueDue& command, std::int64_t now_ms);
    CallResult run(const FindScanBound& command, std::int64_t now_ms);
    CallResult run(const Reschedule& command, std::int64_t now_ms);
    CallResult run(const DropRequest& command, std::int64_t now_ms);
    CallResult run(const FindRequest& command, std::int64_t now_ms);
    CallResult run(const ListDeadLetters& command, std::int64_t now_ms);
    CallResult run(const FindEarlierRequest& command, std::int64_t now_ms);
    CallResult run(const LockEntity& command, std::int64_t now_ms);
    CallResult run(const AdvanceSequence& command, std::int64_t now_ms);
    CallResult run(const PutCheckpoint& command, std::int64_t now_ms);
    CallResult run(const GetCheckpoint& command, std::int64_t now_ms);
    CallResult run(const ListRecords& command, std::int64_t now_ms);
    CallResult run(const CountRecords& command, std::int64_t now_ms);
    CallResult run(const ListRoutes& command, std::int64_t now_ms);
    CallResult run(const UpdateRoutes& command, std::int64_t now_ms);
    CallResult run(const Probe& command, std::int64_t now_ms);
    CallResult reap(const Reap& command, SqliteRecords& records, std::int64_t now_ms);

    SqliteConnection* db_;
    SqliteCommandStatements sql_;
    SqliteListing listing_;
};

}  // namespace oncegate::store
