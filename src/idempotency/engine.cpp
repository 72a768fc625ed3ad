#include "idempotency/engine.hpp"

#include "base/clock.hpp"
#include "core/record/tokens.hpp"

namespace oncegate::idempotency {

PendingClaim::PendingClaim(const config::Route& route, const core::RecordId& id)
    : route_(route), id_(id), owner_(core::new_owner_token(base::SystemClock::now())) {}

store::Claim PendingClaim::operation(const core::Fingerprint& fingerprint) const {
    const auto& policy = *route_.policy;
    store::Claim claim;
    claim.id = id_;
    claim.owner = owner_;
    claim.route = route_.id();
    claim.fingerprint = fingerprint;
    claim.lease = policy.lease;
    claim.ttl = policy.ttl;
    claim.tombstone = policy.tombstone;
    claim.reject_tombstone = policy.after_ttl == core::AfterTtl::reject;
    return claim;
}

ActiveClaim PendingClaim::activate(Engine& engine, SingleFlight::Leader leader, const store::Claimed& granted) const {
    const store::FencingToken token{id_, owner_, granted.attempt, granted.created_ms, route_.policy->stores_requests()};
    return {token, std::move(leader), engine.leases.keep(token, route_.policy->lease, start_)};
}

}  // namespace oncegate::idempotency
