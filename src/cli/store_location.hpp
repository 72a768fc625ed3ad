#pragma once
// Prevents `oncegate serve` from creating a second SQLite store because it was started in another directory. That store
// would be empty, so every retry would execute again.

#include <string>
#include <system_error>
#include <vector>

#include "base/result.hpp"

namespace oncegate::cli {

/// A file that a relative SQLite path selects in another working directory.
struct OtherStore {
    std::string path;       ///< Absolute.
    std::error_code error;  ///< If set, it is not known whether the file exists.
};

/// If `url` is a relative SQLite path that is missing from the working directory, searches the folder of `config_file`,
/// that of its link's target and, if one of them is /etc/oncegate, /var/lib/oncegate. Otherwise, the result is empty.
std::vector<OtherStore> find_other_stores(const std::string& url, const std::string& config_file);

/// Returns an error if `url` is a relative SQLite path to a missing file that must not be created. It may be created if
/// find_other_stores() finds nothing, and the working directory is a folder of `config_file` or /var/lib/oncegate.
Result<void, Error> check_store_location(const std::string& url, const std::string& config_file);

}  // namespace oncegate::cli
