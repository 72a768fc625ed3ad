#pragma once
// The PostgreSQL store. It manages the schema and creates backends with one connection each.

#include <memory>
#include <string>

#include "store/backend.hpp"

namespace oncegate::store {

struct PostgresOptions {
    std::string url;  ///< any libpq connection string, which may list several hosts
    std::string schema = "oncegate";
    milliseconds timeout{2000};
};

/// Creates the database object without connecting. Throws std::invalid_argument if the URL is invalid.
std::unique_ptr<Database> open_postgres_database(PostgresOptions options);

}  // namespace oncegate::store
