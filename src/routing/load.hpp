#pragma once
// Loads a configuration with all checks, including those that compare routes.

#include <string>
#include <string_view>

#include "config/load/load.hpp"

namespace oncegate::routing {

/// Loads a configuration file. An unreadable file produces a single error with line and column 0.
config::LoadResult load_file(const std::string& path, const config::Environment& environment);
/// Loads a configuration from a string. `file_name` is used only in error messages.
config::LoadResult load_text(std::string_view yaml, const std::string& file_name,
                             const config::Environment& environment);

}  // namespace oncegate::routing
