#pragma once
// The prepared statements that SqliteRecords uses. They are prepared once per connection.

#include "store/sqlite/connection.hpp"

namespace oncegate::store {

struct SqliteStatements {
    /// Prepares all statements. Fails if the schema is missing.
    static StoreResult<SqliteStatements> prepare(SqliteConnection& connection);

    SqliteStatement find;      ///< selects a record by ID
    SqliteStatement response;  ///< selects the response head and body by rowid
    SqliteStatement insert;
    SqliteStatement replace;         ///< has the parameters of `insert`, but a rowid instead of the ID
    SqliteStatement insert_request;  ///< inserts the delivery status of a stored request
    SqliteStatement upsert_request;
    SqliteStatement insert_contents;       ///< inserts the head and body of a stored request
    SqliteStatement find_pending_request;  ///< returns a row if the stored request exists and is not a dead letter
    SqliteStatement complete;
    SqliteStatement mark_unknown;
    SqliteStatement renew;
    SqliteStatement remove;
    SqliteStatement remove_chunks;        ///< deletes all chunks of a record
    SqliteStatement remove_some_chunks;   ///< deletes a limited number of a record's chunks
    SqliteStatement remove_other_chunks;  ///< deletes the chunks of a record that other owners wrote
    SqliteStatement put_chunk;
    SqliteStatement get_chunk;  ///< selects a chunk of the completed attempt
    SqliteStatement due;        ///< selects expired records and their request sizes, most overdue first
    SqliteStatement make_tombstone;
    SqliteStatement add_invalidation;
    /// Selects the schema version and the invalidations after a given time. Returns one row with a null ID if there are
    /// no invalidations.
    SqliteStatement invalidations;
    SqliteStatement purge_invalidations;  ///< deletes invalidations up to a given time
};

}  // namespace oncegate::store
