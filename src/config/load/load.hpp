#pragma once
// YAML text to Config: every error of the file at once, each with its place. Never logs, reads only the file and the
// `*_file` secrets it names, and takes the environment as an argument.

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "config/config.hpp"
#include "config/yaml/diagnostics.hpp"
#include "config/yaml/environment.hpp"

namespace oncegate::config {

struct Loaded {
    std::optional<Config> config;     ///< present exactly when there are no errors
    std::vector<ConfigError> errors;  ///< in the file's order

    /// Every key that may be written in the sections that are there: "server.limits.in_flight". What the reference of
    /// the keys is held against.
    std::set<std::string> known_keys;
};

Loaded load_file(const std::string& path, const Environment& environment);
Loaded load_text(std::string_view yaml, const std::string& file_name, const Environment& environment);

/// Returns the file's `admin.bind` or its default, or nullopt if the file is not readable YAML. Other errors are
/// ignored, so that a bad edit does not fail the health check of a running process.
std::optional<std::string> admin_bind_of(const std::string& path, const Environment& environment);

}  // namespace oncegate::config
