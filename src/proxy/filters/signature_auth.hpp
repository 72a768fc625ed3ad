#pragma once
// Applies a route's `signature` block: verifies incoming webhooks, and signs stored ones again when they are delivered.

#include <string>
#include <string_view>

#include "proxy/buffered_body.hpp"

namespace oncegate::proxy {

/// Reads `body` and verifies the request's signature. Sets `request.signed_payload` on success, and rejects an invalid
/// signature with 401. The route must have a `signature` block.
Task<Result<void, Rejection>> authenticate_sender(RequestContext& request, BufferedBody& body);

/// Returns a value that identifies the scheme with which the request's signature was verified, or an empty string if it
/// was not verified. The caller stores it with the request.
std::string verified_scheme(const RequestContext& request);

/// Returns the head with which to deliver a stored request. `scheme` is the stored result of verified_scheme(). The
/// signature is renewed only if that is the route's current scheme. Returns nullopt if inspect_body() refuses the work.
Task<std::optional<http::RequestHead>> head_for_delivery(const RouteContext& request, std::string_view scheme,
                                                         std::string_view body);

}  // namespace oncegate::proxy
