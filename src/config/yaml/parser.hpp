#pragma once
// Parses YAML text into a Node tree. This is the only module that uses yaml-cpp.

#include <optional>
#include <string_view>

#include "config/yaml/diagnostics.hpp"
#include "config/yaml/environment.hpp"

namespace oncegate::config {

/// Parses a document and returns its root, or nullopt on a syntax error. An empty document yields a blank node.
/// Resolves anchors, aliases and `<<` merge keys. Reports tags, multiple documents, and duplicate or non-string keys.
/// A scalar that contains a variable is treated as unquoted after expansion. An unquoted scalar that expands to an
/// empty string becomes a blank node.
std::optional<Node> parse_yaml(std::string_view yaml, const Environment& environment, Diagnostics& errors);

}  // namespace oncegate::config
