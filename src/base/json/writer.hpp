#pragma once
// Serialises a JsonDocument. Numbers are copied from the source text, so a round trip loses no precision.

#include <string>

#include "base/json/document.hpp"

namespace oncegate::base {

/// Returns the value at `node` as compact JSON, with object members in their original order.
std::string serialize_json(const JsonDocument& document, JsonDocument::Index node);

}  // namespace oncegate::base
