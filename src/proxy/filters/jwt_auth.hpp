#pragma once
// Verifies the request's JWT, so that its claims can identify the owner of an idempotency key (`scope: jwt:CLAIM`).

#include <boost/json/object.hpp>

#include "proxy/request_context.hpp"

namespace oncegate::proxy {

/// Verifies the request's JWT and returns its claims. Returns nullopt if there is no token or the route has no `jwt`
/// block. An invalid token is rejected with 401 (RFC 6750, section 3).
Result<std::optional<boost::json::object>, Rejection> verify_jwt(const RequestContext& request);

}  // namespace oncegate::proxy
