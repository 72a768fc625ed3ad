#pragma once
// The input of a PostgreSQL connection.

#include <string>
#include <vector>

#include "store/postgres/client/binary.hpp"

namespace oncegate::store {

/// A statement with its parameters, all in binary. `sql` must outlive the query.
struct PgQuery {
    const std::string* sql = nullptr;
    std::vector<PgType> types;
    std::vector<std::string> values;
    bool joins = false;  ///< the transaction of the query before it: one commit, one flush, and both or neither
};

}  // namespace oncegate::store
