#pragma once
// Generates the text of a configuration file. This module does no I/O.

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/result.hpp"
#include "config/yaml/diagnostics.hpp"

namespace oncegate::cli::init {

/// The conventional name of the output of `oncegate schema`.
inline constexpr std::string_view schema_file = "oncegate.schema.json";

/// Applies to every configuration that is derived from a document.
inline constexpr std::string_view record_id_warning =
    "This file does not use the records of `oncegate proxy`. If you switch, retries of earlier requests execute again.";

struct Input {
    std::optional<std::string> openapi;  ///< The text of an OpenAPI document in JSON or YAML.
    std::string openapi_file;            ///< Used only in errors.
    std::string upstream;                ///< The upstream's URL, or empty to read ONCEGATE_TO at startup.
    bool has_schema_file = false;        ///< `schema_file` exists in the directory of the configuration.
    bool has_store_variable = false;     ///< ONCEGATE_STORE is set, so the configuration must not default to SQLite.
};

struct Generated {
    std::string yaml;
    std::set<std::string> not_derived;  ///< Single-line messages, which also appear as comments in `yaml`.
};

/// Returns the configuration, or the errors in the OpenAPI document. The upstream's URL is not validated.
Result<Generated, std::vector<config::ConfigError>> generate(const Input& input);

}  // namespace oncegate::cli::init
