#pragma once
// JSON pointers (RFC 6901), such as "/order/items/0/id". In a member name, "~1" escapes "/" and "~0" escapes "~".

#include <optional>
#include <string_view>

#include "base/json/document.hpp"

namespace oncegate::base {

/// Returns the node at `pointer`, or nullopt if the pointer is malformed or matches no value.
std::optional<JsonDocument::Index> json_find(const JsonDocument& document, std::string_view pointer);

}  // namespace oncegate::base
