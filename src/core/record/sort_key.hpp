#pragma once
// Order-preserving encodings, which let the store compare numbers and timestamps as byte strings without losing
// precision.

#include <chrono>
#include <optional>
#include <string>
#include <string_view>

namespace oncegate::core {

/// Returns the sort key of a valid JSON number (RFC 8259 §6). Equal numbers have equal keys in any notation.
std::string number_sort_key(std::string_view number);

struct Timestamp {
    std::chrono::sys_seconds time;
    std::string_view fraction;  ///< the digits of the fractional second; a view into the parsed text
};

/// Parses an RFC 3339 timestamp with any offset and precision. Returns nullopt if `text` is not one.
std::optional<Timestamp> parse_timestamp(std::string_view text);

/// Returns the sort key of an RFC 3339 timestamp with any offset and precision, or nullopt if `text` is not one.
std::optional<std::string> timestamp_sort_key(std::string_view text);

}  // namespace oncegate::core
