#pragma once
// A claim that this process owns. A claim is the exclusive right to execute the request for one idempotency key.

#include "async/keyed_limiter.hpp"
#include "idempotency/lease_renewer.hpp"
#include "idempotency/single_flight.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// A claim that the store has granted. While this object exists, the claim's lease is renewed, and other requests in
/// this process with the same key do not query the store (see SingleFlight).
struct ActiveClaim {
    store::FencingToken token;
    SingleFlight::Leader leader;
    LeaseRenewer::Guard lease;
    /// Set only for ordered delivery (the `order` setting). This command saves the message's sequence value as the
    /// latest one delivered for its entity. It runs just before the record is marked as completed.
    std::optional<store::AdvanceSequence> sequence = std::nullopt;
    /// Counts the attempt towards `max_in_flight_per_scope`. Null if no limit applies.
    async::KeyedLimiter::Permit scope_permit = nullptr;
};

}  // namespace oncegate::idempotency
