#pragma once
// Parses the Cookie and Set-Cookie headers (RFC 6265).

#include <cstdint>
#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

struct Cookie {
    std::string_view name;   ///< Empty if the cookie has no "=".
    std::string_view value;  ///< As received, including any quotes.
};

/// Returns the cookies of all Cookie headers in the order received. The result points into `fields`.
std::vector<Cookie> read_cookies(const Fields& fields);

struct SetCookie {
    std::string_view name;
    std::string_view value;
    bool deletes = false;  ///< The cookie has expired, or its value is empty.
};

/// Returns the cookies that a response sets (RFC 6265, section 5.2). `Expires` is compared with the Unix time
/// `now_seconds`, and `Max-Age` only with zero. The result points into `fields`.
std::vector<SetCookie> read_set_cookies(const Fields& fields, std::int64_t now_seconds);

}  // namespace oncegate::http
