#pragma once
// Prevents a captured webhook from being executed again under another key or scope. If the signature does not cover
// them, an additional record binds the signed payload to the record ID with which it first arrived.

#include "proxy/request_context.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// Returns true if the request has a verified signature that does not cover its key and scope.
bool needs_payload_binding(const proxy::RequestContext& request);

/// Atomically binds the request's signed payload to `id`, unless it is already bound. Returns the bound record ID.
///
/// A binding does not imply that the request was executed. It therefore never has to be undone, and a retry after a
/// failure or a crash is still executed.
Task<store::StoreResult<core::RecordId>> bind_payload(const proxy::RequestContext& request, store::Store& store,
                                                      core::RecordId id);

/// Decides how to handle a request with the record ID `id` whose payload is bound to the different ID `bound`. Succeeds
/// if the request can be handled as a retry of `bound`. Logs a warning in both cases.
Result<void, proxy::Rejection> check_repeated_payload(const proxy::RequestContext& request, const core::RecordId& id,
                                                      const core::RecordId& bound);

}  // namespace oncegate::idempotency
