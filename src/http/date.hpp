#pragma once
// Values of the Date field.

#include <cstdint>
#include <string>

namespace oncegate::http {

/// Formats a Unix time as an IMF-fixdate (RFC 9110, section 5.6.7).
std::string http_date(std::int64_t unix_seconds);

}  // namespace oncegate::http
