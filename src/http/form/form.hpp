#pragma once
// Digests and field lookup for HTML form bodies: application/x-www-form-urlencoded (WHATWG URL, section 5) and
// multipart/form-data (RFC 7578). Escaping and the multipart boundary do not affect the results.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/sha256.hpp"

namespace oncegate::http {

inline constexpr std::string_view urlencoded_type = "application/x-www-form-urlencoded";

/// The maximum size of a URL-encoded form for form_digest(), which also accepts at most 10,000 pairs. A multipart form
/// is always limited to 1,000 parts. A body that exceeds a limit is treated as malformed.
inline constexpr std::size_t urlencoded_bytes_max = 1U << 20;

/// Hashes the names and values of a form in order, including each multipart part's file name and headers. Returns
/// nullopt if the body is not a well-formed form; the caller then compares the raw bytes. Runs in linear time and does
/// not copy the values.
std::optional<base::Digest> form_digest(std::string_view content_type, std::string_view body);

/// The maximum number of values that form_values() and query_values() return. Two values are enough to detect that a
/// request supplies its idempotency key more than once.
inline constexpr std::size_t form_values_max = 2;
/// form_values() and query_values() truncate each value to this size, which exceeds that of any valid idempotency key.
inline constexpr std::size_t form_value_bytes_max = 64U << 10;

/// Returns the decoded values of the field `name` in order, or nullopt if the body is not a valid form. The time is
/// linear in the size of the body, which is not limited.
std::optional<std::vector<std::string>> form_values(std::string_view content_type, std::string_view body,
                                                    std::string_view name);

/// Returns the decoded values of the query parameter `name`. `query` must not include the leading '?'.
std::vector<std::string> query_values(std::string_view query, std::string_view name);

}  // namespace oncegate::http
