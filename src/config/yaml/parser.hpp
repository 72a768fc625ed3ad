#pragma once
// Parses YAML text into a Node tree. This is the only module that uses yaml-cpp.

#include <optional>
#include <string_view>

#include "config/yaml/diagnostics.hpp"
#include "config/yaml/environment.hpp"

namespace oncegate::config {

/// The document's root, or nothing when the text is not YAML. Anchors, aliases and the `<<` merge key are resolved;
/// tags, several documents and keys that are not text are reported. A blank document is a blank node.
/// A scalar in which a variable was replaced counts as plain, and as blank when nothing is left of a plain one.
std::optional<Node> parse_yaml(std::string_view yaml, const Environment& environment, Diagnostics& errors);

}  // namespace oncegate::config
