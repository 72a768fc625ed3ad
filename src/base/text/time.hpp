#pragma once
// The timestamps of the logs and the admin API.

#include <cstdint>
#include <string>

namespace oncegate::base {

/// Formats a time as an RFC 3339 timestamp in UTC, such as "2026-01-31T12:00:00.042Z". Thread-safe.
std::string format_time(std::int64_t unix_ms);

}  // namespace oncegate::base
