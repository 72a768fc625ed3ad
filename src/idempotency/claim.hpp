#pragma once
// A claim that this process owns. A claim is the exclusive right to execute the request for one idempotency key.

#include <functional>

#include "async/counters.hpp"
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
    /// Set only for ordered delivery (the `order` setting). This command restores the previous sequence value of
    /// the message's entity. It runs if the attempt is known to have had no effect.
    std::optional<store::AdvanceSequence> sequence = std::nullopt;
    /// Counts the attempt towards `max_in_flight_per_scope`. Null if no limit applies.
    async::KeyedLimiter::Permit scope_permit = nullptr;
    /// Set only for background delivery. It is called once, after the upstream connection is established and before the
    /// lease is checked. If it returns false, the request is not sent.
    std::function<Task<bool>(ActiveClaim&)> before_send = nullptr;
    /// Set if an ordered message was marked as a dead letter before it was sent. This command removes the mark. Like
    /// `sequence`, it runs under the entity lock, because the next message does not wait for a dead letter.
    std::optional<store::Reschedule> unmark = std::nullopt;
};

}  // namespace oncegate::idempotency
