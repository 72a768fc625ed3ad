#pragma once
// The query type that PgConnection executes.

#include <string>
#include <vector>

#include "store/postgres/client/binary.hpp"

namespace oncegate::store {

/// A statement and its parameters in binary format. `sql` must outlive the query.
struct PgQuery {
    const std::string* sql = nullptr;
    std::vector<PgType> types;
    std::vector<std::string> values;
    bool joins_previous = false;  ///< runs in the same transaction as the previous query, which saves a WAL flush
};

}  // namespace oncegate::store
