#pragma once
// Handles a keyed request: identify it, claim its key, and then forward and record, or replay, wait or reject.

#include "idempotency/engine.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// Handles a request whose route has a policy for its method, and sends the response.
Task<void> handle(Engine& engine, proxy::RequestContext& request);

}  // namespace oncegate::idempotency
