#pragma once
// Decides how to handle a keyed request from its policy and any existing record. The decision uses no I/O and no
// clock; idempotency::Handler performs the resulting action.

#include <variant>

#include "core/policy/policy.hpp"
#include "core/policy/problem.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

struct DecisionInput {
    bool fingerprint_matches = true;
    bool may_wait = true;  ///< True if the request still has time to wait for the original request to finish.
    bool credentials_match = true;
    bool always_waits = false;  ///< `in_flight.action: reject` does not apply to this request.
    /// If false, the record's fingerprint cannot be computed for this request, so a mismatch proves nothing.
    bool is_comparable = true;
};

struct Forward {};        ///< Forward the request if it holds the claim; otherwise try to claim again.
struct Replay {};         ///< Send the recorded response.
struct Wait {};           ///< Wait for the in-flight request with this key, then check the record again.
struct Probe {};          ///< Query the upstream for the outcome of the earlier attempt.
struct TakeOver {};       ///< Claim a key whose earlier attempt has an unknown outcome, and forward again.
struct Accept {};         ///< Handle a duplicate of an asynchronous request; see decide_resend().
struct RecordFailure {};  ///< Store a 502 error as the result of an `unknown` record, without forwarding.
struct Reject {
    ProblemKind kind;
    friend bool operator==(const Reject&, const Reject&) = default;
};

using Action = std::variant<Forward, Replay, Wait, Probe, TakeOver, Accept, RecordFailure, Reject>;

/// Returns the action for a request. `existing` is the record that prevented the claim, or null if the claim succeeded.
Action decide(const Policy& policy, const Record* existing, const DecisionInput& input);

}  // namespace oncegate::core
