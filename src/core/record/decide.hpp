#pragma once
// The decision: what a keyed request gets, given its policy, the record that stood when it
// tried to claim, and what is known of the request. No I/O, no clock. The exchange carries out the action and nothing
// else.

#include <optional>
#include <variant>

#include "core/policy/policy.hpp"
#include "core/policy/problem.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

struct DecisionInput {
    bool fingerprint_matches = true;
    bool may_wait = true;  ///< The request has time left to wait for one that is in flight.
};

struct Forward {};        ///< nothing stands in the way: with a claim of ours reach the upstream, else claim anew
struct Replay {};         ///< give the recorded response
struct Wait {};           ///< a request with this key runs: wait for it, then look again
struct Probe {};          ///< ask the upstream whether the unknown attempt was done
struct TakeOver {};       ///< claim the next attempt of an unknown record, then forward
struct Accept {};         ///< give the answer to a message that was taken in; nothing else is done
struct RecordFailure {};  ///< claim the unknown record and record the failure as its result; nothing is forwarded
struct Reject {
    ProblemKind kind;
    friend bool operator==(const Reject&, const Reject&) = default;
};

using Action = std::variant<Forward, Replay, Wait, Probe, TakeOver, Accept, RecordFailure, Reject>;

/// `existing`: the record that kept us from claiming; null when the claim succeeded.
Action decide(const Policy& policy, const Record* existing, const DecisionInput& input);

}  // namespace oncegate::core
