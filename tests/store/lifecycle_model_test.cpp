// Checks the record invariants for every interleaving in the lifecycle model (lifecycle_model.hpp). The remaining tests
// inject faulty rules to show that the model detects bugs.
#include "store/lifecycle_model.hpp"

#include "support/catch.hpp"

namespace oncegate::lifecycle_model {
namespace {

using core::State;
using core::UnknownOutcome;

core::Policy make_policy(UnknownOutcome rule) {
    core::Policy policy;
    policy.unknown_outcome = rule;
    return policy;
}

std::string describe(const SearchResult& result) {
    std::string text = "violated: " + result.violated + "\n";
    for (const auto& step : result.trace) text += "    " + step + "\n";
    return text;
}

std::string find_violation(UnknownOutcome rule, const Rules& rules) {
    const auto result = search(make_policy(rule), rules);
    UNSCOPED_INFO(describe(result));
    return result.violated;
}

TEST_CASE("the record invariants hold for every order of events", "[R62][R63][R66][R68]") {
    struct Case {
        UnknownOutcome rule;
        std::size_t min_states;  // guards against a search that stops early
    };
    const auto [rule, min_states] = GENERATE(values<Case>({
        {UnknownOutcome::hold, 1'000},
        {UnknownOutcome::fail, 10'000},
        {UnknownOutcome::ask, 10'000},
        {UnknownOutcome::retry, 10'000},
    }));
    const auto result = search(make_policy(rule));
    INFO(describe(result));
    CHECK(result.violated.empty());
    CHECK(result.states >= min_states);
}

TEST_CASE("the model checker detects a takeover of a record although unknown_outcome is 'hold'") {
    Rules rules;
    rules.decide_claim = [](const store::StoredRecord* row, const store::Claim& claim, std::string_view fingerprint,
                            std::int64_t now_ms) {
        store::Claim takeover = claim;
        takeover.take_over_unknown = true;
        return store::decide_claim(row, takeover, fingerprint, now_ms);
    };
    CHECK(find_violation(UnknownOutcome::hold, rules) == "a request is never executed twice");
}

TEST_CASE("the model checker detects a decision to resend a request although unknown_outcome is 'hold'") {
    Rules rules;
    rules.decide = [](const core::Policy& policy, const core::Record* existing, const core::DecisionInput& input) {
        const bool unknown = existing != nullptr && existing->state == State::unknown;
        return unknown ? core::Action(core::TakeOver{}) : core::decide(policy, existing, input);
    };
    CHECK(find_violation(UnknownOutcome::hold, rules) == "a request is never executed twice");
}

TEST_CASE("the model checker reports the shortest trace to a duplicate execution") {
    Rules rules;
    rules.classify = [](const core::Policy& policy, const core::UpstreamOutcome& outcome, std::uint32_t attempt) {
        const bool failed = std::holds_alternative<core::Failure>(outcome);
        return failed ? core::Disposition::release : core::classify(policy, outcome, attempt);
    };
    const auto result = search(make_policy(UnknownOutcome::hold), rules);
    CHECK(result.violated == "a request is never executed twice");
    const std::vector<std::string> shortest{"request 1 arrives at proxy A",
                                            "request 1 claims the key",
                                            "request 1 is executed, but the connection is reset",
                                            "request 1 ends without recording a response",
                                            "request 1 arrives at proxy A",
                                            "request 1 claims the key",
                                            "request 1 is executed, but the connection is reset"};
    CHECK(result.trace == shortest);
}

TEST_CASE("the model checker detects a key that is released after a takeover") {
    Rules rules;
    rules.classify = [](const core::Policy& policy, const core::UpstreamOutcome& outcome, std::uint32_t) {
        return core::classify(policy, outcome, 1);
    };
    CHECK(find_violation(UnknownOutcome::retry, rules) == "an attempt is never executed twice");
}

TEST_CASE("the model checker detects a wrong limit on the bytes that count as not sent") {
    const auto violation_with_limit = [](std::uint64_t limit) {
        Rules rules;
        rules.send_state_after = [limit](std::uint64_t bytes) {
            return bytes <= limit ? http::SendState::not_sent : http::SendState::maybe_processed;
        };
        return find_violation(UnknownOutcome::hold, rules);
    };
    CHECK(violation_with_limit(0) == "a first attempt that was not sent releases its key");
    CHECK(violation_with_limit(64) == "a request is never executed twice");
}

TEST_CASE("the model checker detects a missing lease check before sending") {
    Rules rules;
    rules.renew = [](const store::Renew&, const store::StoredRecord*) { return store::Transition::repeat; };
    CHECK(find_violation(UnknownOutcome::ask, rules) == "a request is never executed twice");
}

TEST_CASE("the model checker detects a completion by a superseded owner") {
    Rules rules;
    rules.complete = [](const store::Complete&, const store::StoredRecord* row) {
        return row != nullptr ? store::Transition::write : store::Transition::stale;
    };
    CHECK(find_violation(UnknownOutcome::fail, rules) == "a completed record is never replaced");
}

TEST_CASE("the model checker detects a release of a record that another owner completed") {
    Rules rules;
    rules.release = [](const store::Release&, const store::StoredRecord* row) {
        return row != nullptr ? store::Transition::write : store::Transition::repeat;
    };
    CHECK(find_violation(UnknownOutcome::retry, rules) == "a completed record is never replaced");
}

TEST_CASE("the model checker detects a stale completion that is reported as applied") {
    Rules rules;
    rules.complete = [](const store::Complete& complete, const store::StoredRecord* row) {
        const auto step = store::transition_for(complete, row);
        return step == store::Transition::stale ? store::Transition::repeat : step;
    };
    CHECK(find_violation(UnknownOutcome::retry, rules) == "the recorded response of a key never changes");
}

TEST_CASE("the model checker detects a lease that never expires") {
    Rules rules;
    rules.effective_state = [](const store::StoredRecord& row, std::int64_t) { return std::optional(row.state); };
    CHECK(find_violation(UnknownOutcome::hold, rules) == "an expired lease makes the outcome unknown");
}

}  // namespace
}  // namespace oncegate::lifecycle_model
