#pragma once
// Frees a content key (core/key/content) for a new write.

#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

/// Deletes `record`, for which core::is_copy() is false, unless another request has replaced it. An unknown outcome
/// first moves to a record with an ID of its own, so that it stays listed for the operator. Returns false if the store
/// failed. Otherwise the caller must try to claim the key again.
Task<bool> retire_record(Engine& engine, const KeyedRequest& keyed, const core::Record& record);

}  // namespace oncegate::idempotency
