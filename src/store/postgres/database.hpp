#pragma once
// The PostgreSQL store. It manages the schema and creates backends with one connection each.

#include <memory>

#include "store/backend.hpp"

namespace oncegate::store {

/// Creates the database object without connecting. Throws std::invalid_argument if the URL is invalid.
std::unique_ptr<Database> open_postgres_database(const DatabaseOptions& options);

}  // namespace oncegate::store
