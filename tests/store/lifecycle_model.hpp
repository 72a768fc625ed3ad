#pragma once
// A model checker for the lifecycle of one record. Two clients retry the same request through two proxies. At any step,
// a proxy may crash or the lease may expire. The production rules make all decisions, and lifecycle_model_steps models
// the handler code between them. The search reports the shortest trace that violates an invariant.
//
// The model excludes expiry and tombstones (transitions_test), the response cache (response_cache_history_test) and
// fingerprint mismatches. The lease check and the write that follows it count as one step.

#include <cstddef>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/record/classify.hpp"
#include "core/record/decide.hpp"
#include "http/handoff.hpp"
#include "store/transitions.hpp"

namespace oncegate::lifecycle_model {

/// The production decision functions. A test can substitute a faulty one to check that the search detects the bug.
struct Rules {
    struct DefaultTransition {
        template <class Operation>
        store::Transition operator()(const Operation& operation, const store::StoredRecord* row) const {
            return store::transition_for(operation, row);
        }
    };
    template <class Operation>
    using TransitionRule = std::function<store::Transition(const Operation&, const store::StoredRecord*)>;

    std::function<core::Action(const core::Policy&, const core::Record*, const core::DecisionInput&)> decide =
        core::decide;
    std::function<core::Disposition(const core::Policy&, const core::UpstreamOutcome&, std::uint32_t)> classify =
        core::classify;
    std::function<std::optional<core::State>(const store::StoredRecord&, std::int64_t)> effective_state =
        store::effective_state;
    std::function<store::ClaimDecision(const store::StoredRecord*, const store::Claim&, std::string_view, std::int64_t)>
        decide_claim = store::decide_claim;
    std::function<http::SendState(std::uint64_t)> send_state_after = http::send_state_after;
    TransitionRule<store::Complete> complete = DefaultTransition{};
    TransitionRule<store::Release> release = DefaultTransition{};
    TransitionRule<store::MarkUnknown> mark_unknown = DefaultTransition{};
    TransitionRule<store::Renew> renew = DefaultTransition{};
};

struct SearchResult {
    std::size_t states = 0;          ///< the number of distinct states visited
    std::string violated;            ///< the violated invariant, or empty if there is none
    std::vector<std::string> trace;  ///< the shortest sequence of steps that leads to the violation
};

/// Explores the reachable states under `policy` and stops at the first violation.
SearchResult search(const core::Policy& policy, const Rules& rules = {});

}  // namespace oncegate::lifecycle_model
