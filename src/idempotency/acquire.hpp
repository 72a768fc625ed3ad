#pragma once
// Obtains the claim for a keyed request, or the reply that the key's record calls for.

#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

/// Returns an attempt if the request must be forwarded now, and the reply otherwise. It consults the response cache,
/// the other requests in this process and the store, in that order, and acts on the result of core::decide(): it may
/// wait for the original request, take over an unknown outcome, or queue the request for background delivery.
Task<std::variant<Attempt, Reply>> acquire(Engine& engine, KeyedRequest& keyed);

}  // namespace oncegate::idempotency
