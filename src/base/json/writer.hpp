#pragma once
// JSON text of values that were read, numbers as they were written: what somebody stored comes back as it was.

#include <string>

#include "base/json/document.hpp"

namespace oncegate::base {

/// The value at `node` with all that is in it, in the order of its text and without white space.
std::string json_of(const JsonDocument& document, JsonDocument::Index node);

}  // namespace oncegate::base
