#pragma once
// Access control for the admin API. The checks use only the request head, so they run before the body is read. They
// also block malicious web pages, which could otherwise reach the admin listener through an operator's browser.

#include <cstdint>

#include "admin/api/response.hpp"
#include "base/result.hpp"
#include "config/config.hpp"
#include "http/message.hpp"

namespace oncegate::admin {

enum class Access : std::uint8_t {
    anyone,     ///< no authentication; the endpoint exposes nothing sensitive
    observers,  ///< requires the admin token, if one is configured
    operators,  ///< requires the admin token; if none is configured, Host must be an IP address or localhost
    attempts,   ///< requires only the attempt token in the path, so upstreams do not need admin rights
};

/// Returns the error response if the request is not allowed. A write must be declared as JSON and must not come from
/// another origin, which prevents cross-site request forgery.
Result<void, Response> check_access(Access access, const http::RequestHead& head, const config::Admin& admin);

/// Returns true for GET and HEAD.
bool is_read(std::string_view method);

}  // namespace oncegate::admin
