#pragma once
// Frees a content key (core/key/content) for a new write.

#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

/// Returns Disposition::release for an error response to a content key that cannot be stored, because its record would
/// not show that it was an error. Returns Disposition::unknown for a status from 520, which would otherwise let a copy
/// execute. Returns nullopt if the policy decides.
std::optional<core::Disposition> content_disposition(const KeyedRequest& keyed, const Attempt& attempt,
                                                     const UpstreamResult& result);

/// Deletes `record`, for which core::is_copy() is false, unless another request has replaced it. An unknown outcome
/// first moves to a record with an ID of its own, so that it stays listed for the operator. Returns false if the store
/// failed. Otherwise the caller must try to claim the key again.
Task<bool> retire_record(Engine& engine, const KeyedRequest& keyed, const core::Record& record);

}  // namespace oncegate::idempotency
