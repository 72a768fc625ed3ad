#pragma once
// Parses YAML text into a Node tree. This is the only module that uses yaml-cpp.

#include <optional>
#include <string_view>

#include "config/yaml/diagnostics.hpp"
#include "config/yaml/environment.hpp"

namespace oncegate::config {

/// Parses a configuration and returns its root, or nullopt on a syntax error. An empty document yields a blank node.
/// Anchors, aliases and `<<` merge keys are resolved, and Node::type is set. YAML tags, multiple documents, and
/// duplicate or non-string keys are reported as errors.
///
/// Environment variables in scalars are expanded. The expanded scalar is treated as unquoted, so "${PORT}" can be read
/// as a number. A scalar that was written without quotes and expands to an empty string becomes a blank node.
std::optional<Node> parse_yaml(std::string_view yaml, const Environment& environment, Diagnostics& errors);

/// Parses a YAML document that is not a configuration. Unlike parse_yaml(), it ignores tags, expands no variables,
/// sets no paths or types, and lets aliases expand in proportion to the size of the document.
std::optional<Node> parse_yaml_data(std::string_view yaml, Diagnostics& errors);

}  // namespace oncegate::config
