#pragma once
// Errands on an SQLite file (store/errand.hpp): kept requests, turns, checkpoints and the listing of records. Inside a
// transaction that the caller holds, as SqliteRecords is. Requests and checkpoints go with their records by the
// schema's triggers, so they expire when those do.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "store/command.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/listing.hpp"

namespace oncegate::store {

struct SqliteErrandStatements {
    /// A fault when the schema is not there.
    static StoreResult<SqliteErrandStatements> prepare(SqliteConnection& connection);

    SqliteStatement due;  ///< requests, the longest due first
    SqliteStatement look_ahead;
    SqliteStatement mark_taken;
    SqliteStatement postpone;
    SqliteStatement drop_request;
    SqliteStatement find_request;
    SqliteStatement list_given_up;
    SqliteStatement turn_of;  ///< whether something newer was delivered, and whether another record is at it
    SqliteStatement take_turn;
    SqliteStatement note_delivered;
    SqliteStatement forget_turns;  ///< a number of those that have expired and nobody has
    SqliteStatement put_checkpoint;
    SqliteStatement get_checkpoint;
};

class SqliteErrands {
 public:
    /// Prepares every statement; a fault when the schema is not there. `connection` must outlive the object.
    static StoreResult<SqliteErrands> prepare(SqliteConnection& connection);

    /// A fault of kind `refused` concerns this errand alone and has changed nothing; after any other, the transaction
    /// must be rolled back.
    StoreResult<CommandResult> run(const Command& errand, std::int64_t now_ms);

    /// Removes at most `limit` turns that have expired and that nobody has; how many there were.
    StoreResult<std::size_t> forget_turns(std::size_t limit, std::int64_t now_ms);

 private:
    using Answer = StoreResult<CommandResult>;

    SqliteErrands(SqliteConnection& connection, SqliteErrandStatements statements, SqliteListing listing)
        : connection_(&connection), sql_(std::move(statements)), listing_(std::move(listing)) {}

    Answer run(const DequeueDue& errand, std::int64_t now_ms);
    Answer run(const FindScanBound& errand, std::int64_t now_ms);
    Answer run(const Reschedule& errand, std::int64_t now_ms);
    Answer run(const DropRequest& errand, std::int64_t now_ms);
    Answer run(const FindRequest& errand, std::int64_t now_ms);
    Answer run(const ListDeadLetters& errand, std::int64_t now_ms);
    Answer run(const LockEntity& errand, std::int64_t now_ms);
    Answer run(const AdvanceSequence& errand, std::int64_t now_ms);
    Answer run(const PutCheckpoint& errand, std::int64_t now_ms);
    Answer run(const GetCheckpoint& errand, std::int64_t now_ms);
    Answer run(const ListRecords& errand, std::int64_t now_ms);

    std::optional<StoreError> mark_taken(const RecordId& id, std::int64_t until_ms);
    /// Runs a statement that returns no rows: whether it changed any.
    Answer change(SqliteStatement& statement);

    SqliteConnection* connection_;
    SqliteErrandStatements sql_;
    SqliteListing listing_;
};

/// The columns of `due`, in their order.
namespace due_column {
enum : int { id, created_at, route, tries, entity, sequence, head, body };
}

/// The columns of `find_request` and `list_given_up`, in their order.
namespace status_column {
enum : int { id, created_at, route, tries, given_up, due_at, reason, maybe_executed, missing_route_count };
}

}  // namespace oncegate::store
