#pragma once
// Every statement of the record table, prepared once for a connection. Texts and parameters only; what they are for is
// SqliteRecords' business.

#include "store/sqlite/connection.hpp"

namespace oncegate::store {

struct SqliteStatements {
    /// A fault when the schema is not there.
    static StoreResult<SqliteStatements> prepare(SqliteConnection& connection);

    SqliteStatement find;      ///< a row by id
    SqliteStatement response;  ///< head and body by rowid
    SqliteStatement insert;
    SqliteStatement replace;          ///< the same parameters as insert, with the rowid for the id
    SqliteStatement insert_request;   ///< with its status, for a claim that begins a life
    SqliteStatement insert_contents;  ///< of the same
    SqliteStatement request_waits;    ///< a row when that of this life was not given up
    SqliteStatement complete;
    SqliteStatement mark_unknown;
    SqliteStatement renew;
    SqliteStatement remove;
    SqliteStatement remove_chunks;        ///< of a record, whoever wrote them
    SqliteStatement remove_some_chunks;   ///< of a record, a number of them
    SqliteStatement remove_other_chunks;  ///< of a record, but for one owner's
    SqliteStatement put_chunk;
    SqliteStatement get_chunk;  ///< of the attempt that completed
    SqliteStatement due;  ///< rows that removal should look at, the longest due first; behind each its request's bytes
    SqliteStatement make_tombstone;  ///< makes a tombstone
    SqliteStatement add_invalidation;
    SqliteStatement
        invalidations;  ///< schema version and notes after a time; without notes one row with null for its id
    SqliteStatement purge_invalidations;  ///< up to a time
};

}  // namespace oncegate::store
