#pragma once
// Maps the name of a service in `oncegate proxy` to its SQLite file or PostgreSQL schema.

#include <filesystem>
#include <optional>
#include <string>
#include <string_view>

#include "base/endpoint.hpp"
#include "base/result.hpp"

namespace oncegate::cli {

/// Returns the PostgreSQL schema of `name`, or nullopt if the name is invalid. Distinct names have distinct schemas.
std::optional<std::string> schema_of_name(std::string_view name);

/// Returns a valid name that depends only on the address and port of `server`. All spellings of the local host agree.
std::string default_name(const base::Endpoint& server);

/// Returns true if `name` has the form of a result of default_name().
bool is_default_name(std::string_view name);

/// Returns the directory `oncegate` in the user's state directory (XDG Base Directory Specification), or an empty path
/// if the environment does not name one.
std::filesystem::path state_directory();

/// Creates `directory` and its missing parents, with access only for their owner. An error ends with `remedy`.
Result<void, Error> create_private_directory(const std::filesystem::path& directory, std::string_view remedy);

/// Prints a warning if `file`, the store of a default name, is missing from a directory that has other stores.
void warn_about_new_store(const std::filesystem::path& file);

}  // namespace oncegate::cli
