#pragma once
// Parses the Cookie request header (RFC 6265, section 4.2).

#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

struct Cookie {
    std::string_view name;   ///< empty if the cookie has no "="
    std::string_view value;  ///< as received, including any quotes
};

/// Returns the cookies of all Cookie headers in the order received. The result points into `fields`.
std::vector<Cookie> read_cookies(const Fields& fields);

}  // namespace oncegate::http
