#pragma once
// Applies a route's `signature` block: verifies incoming webhooks, and signs stored ones again when they are delivered.

#include <string_view>

#include "proxy/buffered_body.hpp"

namespace oncegate::proxy {

/// Reads `body` and verifies the request's signature. Sets `request.signed_payload` on success, and rejects an invalid
/// signature with 401. The route must have a `signature` block.
Task<Result<void, Rejection>> authenticate_sender(RequestContext& request, BufferedBody& body);

/// If the request's signature was verified, records that in `head`, which the caller is about to store.
void mark_if_verified(const RequestContext& request, http::RequestHead& head);

/// Returns the head with which to deliver a stored request. The signature is renewed only if the stored head is marked
/// as verified under the route's current scheme. The result does not contain the mark.
http::RequestHead head_for_delivery(const RequestContext& request, std::string_view body);

}  // namespace oncegate::proxy
