#pragma once
// Verifies the request's JWT, so that its claims can identify the owner of an idempotency key (`scope: jwt:CLAIM`).

#include "base/jwt/token_cache.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::proxy {

using JwtResult = Result<base::SharedClaims, Rejection>;

/// Verifies the request's JWT and returns its claims, or null if there is no token. The route must have a `jwt`
/// block. An invalid token is rejected with 401 (RFC 6750, section 3). If the token names an unknown key, the call may
/// fetch the identity provider's keys, and rejects the request with 503 if they are unavailable.
Task<JwtResult> verify_jwt(const RequestContext& request);

}  // namespace oncegate::proxy
