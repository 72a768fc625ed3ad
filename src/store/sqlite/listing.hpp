#pragma once
// The SQLite implementation of ListRecords. It scans the table from the newest row, or scans a range of the ID index if
// the command has an ID prefix.

#include <cstdint>
#include <optional>

#include "store/command.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/rows.hpp"

namespace oncegate::store {

class SqliteListing {
 public:
    static StoreResult<SqliteListing> prepare(SqliteConnection& connection);

    /// Returns one page of records. Must run inside a transaction. Each call scans a limited number of rows, because
    /// claims run on the same thread and wait until it returns.
    StoreResult<ListRecords::Page> page(const ListRecords& command, std::int64_t now_ms);

 private:
    explicit SqliteListing(SqliteConnection& connection) : connection_(&connection) {}

    /// Returns the record for `row`, or nullopt if it does not match the command's filters.
    StoreResult<std::optional<Record>> read_if_matching(const ListRecords& command, const SqliteRow& row,
                                                        std::int64_t now_ms);

    SqliteConnection* connection_;
    SqliteStatement by_age_;       ///< selects rows below a rowid, in descending order
    SqliteStatement open_by_age_;  ///< like by_age_, but only the in-flight and `unknown` rows
    SqliteStatement by_id_;        ///< selects rows in an ID range, excluding the lower bound
    SqliteStatement head_;         ///< selects a response head by rowid
};

}  // namespace oncegate::store
