#pragma once
// Parses store URLs. store/backend.hpp declares the functions that open a database.

#include <string>
#include <string_view>

namespace oncegate::store {

/// Returns the path in a URL such as sqlite:oncegate.db, sqlite:/var/lib/oncegate.db or sqlite:///var/lib/oncegate.db.
/// Throws std::invalid_argument if the URL names no file.
std::string sqlite_path(std::string_view url);

bool is_postgres(std::string_view url);

}  // namespace oncegate::store
