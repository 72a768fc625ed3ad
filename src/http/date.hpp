#pragma once
// Formats timestamps for the HTTP Date header.

#include <cstdint>
#include <string>

namespace oncegate::http {

/// Formats a Unix time as an HTTP date, such as "Thu, 01 Jan 1970 00:00:00 GMT" (RFC 9110, section 5.6.7).
std::string http_date(std::int64_t unix_seconds);

}  // namespace oncegate::http
