#pragma once
// Verification of the token that `scope: jwt:CLAIM` reads.

#include <boost/json/object.hpp>

#include "proxy/request_context.hpp"

namespace oncegate::proxy {

/// Returns the claims of the request's token, or nullopt if it has none or the route verifies none. An invalid token is
/// rejected with 401 (RFC 6750, section 3).
Result<std::optional<boost::json::object>, Rejection> verify_jwt(const RequestContext& request);

}  // namespace oncegate::proxy
