#pragma once
// Selects the store of `oncegate proxy`. A name has its own SQLite file or PostgreSQL schema, so that services share
// neither records nor queues nor admin operations.

#include <filesystem>
#include <optional>
#include <string>
#include <string_view>

#include "base/endpoint.hpp"

namespace oncegate::cli {

/// Returns the PostgreSQL schema of `name`, or nullopt if the name is invalid. Distinct names have distinct schemas.
std::optional<std::string> schema_of_name(std::string_view name);

/// Returns a valid name that depends only on the address and port of `server`. All spellings of the local host agree.
std::string default_name(const base::Endpoint& server);

/// Returns the directory `oncegate` in the user's state directory (XDG Base Directory Specification), or an empty path
/// if the environment does not name one.
std::filesystem::path state_directory();

/// Removes the password and other secrets from a PostgreSQL URL. Returns nullopt if it is unclear where they end.
std::optional<std::string> without_secrets(std::string_view url);

}  // namespace oncegate::cli
