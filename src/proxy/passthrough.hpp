#pragma once
// Forwarding without a record. Both bodies stream in constant memory.

#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

/// Forwards the request and relays the response. If the caller has already read the body, it passes it as `buffered`;
/// such a request is never retried, upgraded or cancelled.
Task<void> passthrough(RequestContext& request, const RequestBody* buffered = nullptr);

}  // namespace oncegate::proxy
