#pragma once
// Handles keyed requests. Depending on the key's record, a request is forwarded, replayed, delayed or rejected.

#include "idempotency/engine.hpp"
#include "proxy/buffered_body.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// Handles a request whose route has a policy for its method, and sends the response. If the caller has already read
/// the request body, it passes the body in `buffered`.
Task<void> handle(Engine& engine, proxy::RequestContext& request, proxy::BufferedBody* buffered = nullptr);

}  // namespace oncegate::idempotency
