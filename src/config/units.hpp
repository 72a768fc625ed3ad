#pragma once
// Parses and formats durations, sizes, integers and status codes. Durations and sizes need an explicit unit, as in
// `30s` or `64KiB`.

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.hpp"
#include "core/policy/policy.hpp"

namespace oncegate::config {

using std::chrono::milliseconds;

/// Parses a duration of up to 100 years, such as `200ms`, `30s`, `5m`, `24h` or `15d`.
Result<milliseconds, Error> parse_duration(std::string_view text);

/// Formats a duration as a whole number of the largest unit that represents it exactly. Minutes are used only from "2m"
/// and days only from "4d", so one minute is "60s" and three days is "72h". Zero is "0s".
std::string duration_text(milliseconds duration);

/// Parses a size such as `0`, `512B`, `64KiB` or `1TiB` into bytes. Decimal units such as `KB` are rejected.
Result<std::uint64_t, Error> parse_size(std::string_view text);
std::string size_text(std::uint64_t bytes);

/// Parses a decimal integer. Signs, leading zeros and digit separators are rejected.
Result<std::uint64_t, Error> parse_integer(std::string_view text);

/// Adds a status code (`404`), range (`500-599`) or class (`5xx`) to `set`. Fails if the text is malformed or includes
/// a code outside 200 to 599.
Result<void, Error> add_statuses(core::StatusSet& set, std::string_view text);

}  // namespace oncegate::config
