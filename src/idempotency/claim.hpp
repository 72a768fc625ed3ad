#pragma once
// A claim that this process owns.

#include "idempotency/lease_renewer.hpp"
#include "idempotency/single_flight.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// While this object exists, the lease is renewed and the request remains the single-flight leader for its key.
struct ActiveClaim {
    store::FencingToken token;
    SingleFlight::Leader leader;
    LeaseRenewer::Guard lease;
    /// For an ordered message, the entity's new sequence number. It is written before the record completes.
    std::optional<store::AdvanceSequence> sequence = std::nullopt;
};

}  // namespace oncegate::idempotency
