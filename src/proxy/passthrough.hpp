#pragma once
// Forwards a request without an idempotency record. The request and response bodies are streamed in constant memory.

#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

/// Forwards the request and relays the response. `buffered` is the request body if the caller has already read it. Such
/// a request is never retried, upgraded or cancelled.
Task<void> passthrough(RequestContext& request, const RequestBody* buffered = nullptr);

}  // namespace oncegate::proxy
