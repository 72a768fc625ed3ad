#pragma once
// Who may ask the admin listener for what, judged from the head alone: before a body costs anything. Beside callers
// without a token these rules keep out web pages, whose scripts run in an operator's browser and so reach whatever that
// reaches.

#include <cstdint>

#include "admin/api/response.hpp"
#include "base/result.hpp"
#include "config/config.hpp"
#include "http/message.hpp"

namespace oncegate::admin {

enum class Access : std::uint8_t {
    anyone,     ///< it says nothing that is worth hiding
    observers,  ///< whoever has the admin token, where there is one
    operators,  ///< likewise; where there is none the request must name an address or localhost, not a host that some
                ///< page's owner has made lead here (DNS rebinding)
    attempts,   ///< whoever has the attempt's own token, which is in the path: an upstream needs no power over others
};

/// Returns the error response if the request is not allowed. A write must be declared as JSON and must not come from
/// another origin, which prevents cross-site request forgery.
Result<void, Response> check_access(Access access, const http::RequestHead& head, const config::Admin& admin);

/// Whether the method only reads.
bool is_read(std::string_view method);

}  // namespace oncegate::admin
