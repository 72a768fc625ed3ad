#pragma once
// Generates the JSON Schema that `oncegate schema` prints.

#include <string>

namespace oncegate::config {

/// Returns a JSON Schema (draft 7) for configuration files, as compact JSON.
///
/// The schema accepts every valid configuration. It rejects unknown keys, missing required keys, wrong types and
/// unknown keywords, but does not check references, files, combinations of settings or the ranges of durations and
/// sizes.
std::string json_schema();

}  // namespace oncegate::config
