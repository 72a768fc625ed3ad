#include "idempotency/claim.hpp"

#include "core/record/owner_token.hpp"

namespace oncegate::idempotency {

store::Claim claim_of(const core::Policy& policy, const std::string& route, const core::RecordId& id,
                      const core::Fingerprint& fingerprint) {
    store::Claim claim;
    claim.id = id;
    claim.owner = core::new_owner_token(std::chrono::system_clock::now());
    claim.route = route;
    claim.fingerprint = fingerprint;
    claim.lease = policy.lease;
    claim.ttl = policy.ttl;
    claim.tombstone = policy.tombstone;
    claim.refuse_tombstone = policy.after_ttl == core::AfterTtl::reject;
    return claim;
}

ActiveClaim held_by(proxy::Worker& worker, const core::Policy& policy, SingleFlight::Permit permit,
                    const ClaimOwner& claimant, const store::Claimed& claimed) {
    const store::FencingToken hold{claimant.id, claimant.owner, claimed.attempt, claimed.created_ms,
                                   policy.keeps_requests()};
    return ActiveClaim{hold, claimed.created_ms, std::move(permit),
                       worker.leases.keep(hold, policy.lease, claimant.asked)};
}

}  // namespace oncegate::idempotency
