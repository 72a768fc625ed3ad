#pragma once
// The life of one record, searched through whole: two clients repeat one request at two proxies, either of which may
// die at any step, and the lease may pass at any moment. What becomes of the record is decided by the real rules; what
// an exchange does between two of them is retold in record_life_steps. The shortest way to a broken promise is told.
//
// Left out: expiry and tombstones (record_rules_test), completed records kept in memory (response_cache_history_test),
// requests that differ. What a proxy does between its look at the lease and its first byte counts as one step.

#include <cstddef>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/record/classify.hpp"
#include "core/record/decide.hpp"
#include "store/transitions.hpp"

namespace oncegate::record_life {

/// The rules that decide. A test puts a wrong one in the place of one of them, to see that it is noticed.
struct Rules {
    struct StepOf {
        template <class Operation>
        store::Transition operator()(const Operation& operation, const store::StoredRecord* row) const {
            return store::transition_for(operation, row);
        }
    };
    template <class Operation>
    using Change = std::function<store::Transition(const Operation&, const store::StoredRecord*)>;

    std::function<core::Action(const core::Policy&, const core::Record*, const core::DecisionInput&)> decide =
        core::decide;
    std::function<core::Disposition(const core::Policy&, const core::UpstreamOutcome&, std::uint32_t)> classify =
        core::classify;
    std::function<std::optional<core::State>(const store::StoredRecord&, std::int64_t)> effective_state =
        store::effective_state;
    std::function<store::ClaimDecision(const store::StoredRecord*, const store::Claim&, std::string_view, std::int64_t)>
        decide_claim = store::decide_claim;
    Change<store::Complete> complete = StepOf{};
    Change<store::Release> release = StepOf{};
    Change<store::MarkUnknown> mark_unknown = StepOf{};
    Change<store::Renew> renew = StepOf{};
};

struct Searched {
    std::size_t worlds = 0;          ///< different situations that were looked at
    std::string broken;              ///< the promise that did not hold; empty: all did, everywhere
    std::vector<std::string> trace;  ///< the fewest steps that break it
};

Searched search(const core::Policy& policy, const Rules& rules = {});

}  // namespace oncegate::record_life
