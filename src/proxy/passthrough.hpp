#pragma once
// Forwards a request without an idempotency record. The request and response bodies are streamed in constant memory,
// including those of gRPC calls and upgraded connections.

#include "proxy/buffered_body.hpp"

namespace oncegate::proxy {

/// Forwards the request and relays the response. `buffered` is ignored unless it has been read, and must outlive the
/// task. With a buffered body, the proxy does not retry the request, allow a protocol upgrade, or cancel the request
/// when the client disconnects.
Task<void> passthrough(RequestContext& request, const BufferedBody* buffered = nullptr);

}  // namespace oncegate::proxy
