#pragma once
// Idempotency keys that an upstream can use when it calls other services. They are the same for every attempt of a
// request, so those services can deduplicate the calls too.

#include <cstdint>
#include <string>
#include <string_view>

#include "core/record/record.hpp"

namespace oncegate::core {

/// Derives a version 8 UUID (RFC 9562 §5.8) from the record's ID, its creation time and a caller-chosen name for the
/// call. The SQL function `derived_key` must return the same value.
std::string derived_key(const RecordId& id, std::int64_t created_ms, std::string_view name);

}  // namespace oncegate::core
