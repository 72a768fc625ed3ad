#pragma once
// Walks through the records of an SQLite file for people who look for some (ListRecords): all of them from the youngest
// on, those of one scope by the index of ids, where they lie together.

#include <cstdint>
#include <optional>

#include "store/command.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/rows.hpp"

namespace oncegate::store {

class SqliteListing {
 public:
    static StoreResult<SqliteListing> prepare(SqliteConnection& connection);

    /// Inside a transaction; looks at a bounded number of records, because claims wait meanwhile.
    StoreResult<ListRecords::Page> page(const ListRecords& command, std::int64_t now_ms);

 private:
    explicit SqliteListing(SqliteConnection& connection) : connection_(&connection) {}

    /// Nothing when the row is none that is looked for.
    StoreResult<std::optional<Record>> wanted(const ListRecords& command, const SqliteRow& row, std::int64_t now_ms);

    SqliteConnection* connection_;
    SqliteStatement by_age_;  ///< from before a rowid down
    SqliteStatement by_id_;   ///< from behind an id up to another
    SqliteStatement head_;    ///< of the response, by rowid
};

}  // namespace oncegate::store
