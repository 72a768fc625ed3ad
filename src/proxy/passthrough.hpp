#pragma once
// Forwards a request without an idempotency record. The request and response bodies are streamed in constant memory,
// including those of gRPC calls and upgraded connections.

#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

/// Forwards the request and relays the response. If the caller has already read the request body, it passes the body in
/// `buffered`. In that case, the proxy does not retry the request, allow a protocol upgrade, or cancel the request when
/// the client disconnects.
Task<void> passthrough(RequestContext& request, const RequestBody* buffered = nullptr);

}  // namespace oncegate::proxy
