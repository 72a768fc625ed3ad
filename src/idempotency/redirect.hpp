#pragma once
// Records the 307 and 308 responses that release a key. The client repeats the request at the new target, which then
// uses the key. A retry starts at the old target again, and the recorded redirect leads it to that record.

#include "idempotency/engine.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// Stores `redirect` as a completed record. `claim` must be a new claim for the request that received the redirect.
/// Returns false if the store failed.
///
/// The record has its own ID, so that the key stays free for the new target. If the new target is in another scope, the
/// record takes the key instead, because the upstream might otherwise execute a retry at the old target.
Task<bool> record_redirect(Engine& engine, const proxy::RequestContext& request, store::Claim claim,
                           std::shared_ptr<const core::StoredResponse> redirect);

/// Returns the redirect that a request with `fingerprint` received under the record ID `id`, or null.
Task<store::StoreResult<std::shared_ptr<const core::Record>>> find_redirect(const proxy::RequestContext& request,
                                                                            store::Store& store, core::RecordId id,
                                                                            base::Digest fingerprint);

}  // namespace oncegate::idempotency
