#pragma once
// Keys for calls further down that belong to a key's own request: the same for every attempt at it, so that a foreign
// system with idempotency keys of its own is called once too.

#include <cstdint>
#include <string>
#include <string_view>

#include "core/record/record.hpp"

namespace oncegate::core {

/// A UUID of version 8 (RFC 9562 §5.8) made of one life of a key (its record's `created_ms`) and a name that the caller
/// gives to the call. `derived_key` in the store's schema makes the same.
std::string derived_key(const RecordId& id, std::int64_t created_ms, std::string_view name);

}  // namespace oncegate::core
