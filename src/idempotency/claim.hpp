#pragma once
// Claims as policies have them, and what is held once one was granted: the same for requests of clients and for those
// that the proxy sends by itself.

#include <chrono>

#include "core/policy/policy.hpp"
#include "idempotency/recorder.hpp"
#include "proxy/worker.hpp"
#include "store/operation.hpp"

namespace oncegate::idempotency {

/// With an owner token of its own. Whether an unknown outcome is taken over is the caller's to say.
store::Claim claim_of(const core::Policy& policy, const std::string& route, const core::RecordId& id,
                      const core::Fingerprint& fingerprint);

/// Who asks for a claim, and since when.
struct ClaimOwner {
    core::RecordId id{};
    core::OwnerToken owner{};
    std::chrono::steady_clock::time_point asked{};  ///< when the claim was handed to the store
};

/// What was granted; its lease is kept alive from now on.
ActiveClaim held_by(proxy::Worker& worker, const core::Policy& policy, SingleFlight::Permit permit,
                    const ClaimOwner& claimant, const store::Claimed& claimed);

}  // namespace oncegate::idempotency
