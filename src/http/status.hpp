#pragma once
// HTTP status codes.

#include <string_view>

namespace oncegate::http {

/// Returns the registered reason phrase of `status`, or "Unknown" if there is none (RFC 9110, section 15).
std::string_view reason_phrase(int status);

/// Returns false for responses that never have a body, whatever their fields declare (RFC 9110, section 6.4.1).
constexpr bool response_has_body(std::string_view method, int status) {
    return method != "HEAD" && status >= 200 && status != 204 && status != 304;
}

}  // namespace oncegate::http
