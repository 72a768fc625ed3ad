#pragma once
// Handles a keyed request in five steps: identify, acquire, send, finish and respond. A request that does not get the
// claim skips send and finish.

#include "idempotency/engine.hpp"
#include "proxy/buffered_body.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// Handles a request whose route has a policy for its method, and sends the response. If the caller has already read
/// the request body, it passes the body in `buffered`.
Task<void> handle(Engine& engine, proxy::RequestContext& request, proxy::BufferedBody* buffered = nullptr);

}  // namespace oncegate::idempotency
