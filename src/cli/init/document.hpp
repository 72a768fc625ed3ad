#pragma once
// Parses a JSON or YAML document into a tree with source locations, and looks up references in it.

#include <optional>
#include <string_view>

#include "config/yaml/diagnostics.hpp"

namespace oncegate::cli::init {

/// Parses `text` as JSON if it starts with `{"`, and otherwise as YAML. Returns nullopt after a syntax error.
std::optional<config::Node> parse_document(std::string_view text, config::Diagnostics& errors);

/// Returns the node that a JSON Pointer in URI fragment form names (RFC 6901, section 6), or null if there is none.
/// `fragment` must start with `#/`.
const config::Node* find_fragment(const config::Node& root, std::string_view fragment);

}  // namespace oncegate::cli::init
