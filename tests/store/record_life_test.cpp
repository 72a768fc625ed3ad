// Every order in which two clients, two proxies, the lease and the store can act on one record (record_life.hpp): the
// promises hold in all of them, and a wrong rule in the place of a real one is found out.
#include "store/record_life.hpp"

#include "support/catch.hpp"

namespace oncegate::record_life {
namespace {

using core::State;
using core::UnknownOutcome;

core::Policy under(UnknownOutcome rule) {
    core::Policy policy;
    policy.unknown_outcome = rule;
    return policy;
}

std::string text_of(const Searched& searched) {
    std::string text = "broken: " + searched.broken + "\n";
    for (const auto& step : searched.trace) text += "    " + step + "\n";
    return text;
}

std::string broken(UnknownOutcome rule, const Rules& rules) {
    const auto searched = search(under(rule), rules);
    UNSCOPED_INFO(text_of(searched));
    return searched.broken;
}

TEST_CASE("no order of events breaks a promise about a record", "[R62][R63][R66][R68]") {
    struct Case {
        UnknownOutcome rule;
        std::size_t worlds_at_least;  // a search that stopped early would prove nothing
    };
    const auto [rule, worlds_at_least] = GENERATE(values<Case>({
        {UnknownOutcome::hold, 1'000},
        {UnknownOutcome::fail, 10'000},
        {UnknownOutcome::ask, 10'000},
        {UnknownOutcome::retry, 10'000},
    }));
    const auto searched = search(under(rule));
    INFO(text_of(searched));
    CHECK(searched.broken.empty());
    CHECK(searched.worlds >= worlds_at_least);
}

TEST_CASE("the search finds a claim that takes what is unknown although the policy holds it") {
    Rules rules;
    rules.decide_claim = [](const store::StoredRecord* row, const store::Claim& claim, std::string_view same,
                            std::int64_t now_ms) {
        store::Claim greedy = claim;
        greedy.take_over_unknown = true;
        return store::decide_claim(row, greedy, same, now_ms);
    };
    CHECK(broken(UnknownOutcome::hold, rules) == "a request is never executed twice");
}

TEST_CASE("the search finds a decision that repeats what is to be held") {
    Rules rules;
    rules.decide = [](const core::Policy& policy, const core::Record* standing, const core::DecisionInput& facts) {
        const bool unknown = standing != nullptr && standing->state == State::unknown;
        return unknown ? core::Action(core::TakeOver{}) : core::decide(policy, standing, facts);
    };
    CHECK(broken(UnknownOutcome::hold, rules) == "a request is never executed twice");
}

TEST_CASE("the search tells the shortest way to a request that is executed twice") {
    Rules rules;
    rules.classify = [](const core::Policy& policy, const core::UpstreamOutcome& outcome, std::uint32_t attempt) {
        const bool broke_off = std::holds_alternative<core::Failure>(outcome);
        return broke_off ? core::Disposition::release : core::classify(policy, outcome, attempt);
    };
    const auto searched = search(under(UnknownOutcome::hold), rules);
    CHECK(searched.broken == "a request is never executed twice");
    const std::vector<std::string> shortest{"request 1 arrives at proxy A",
                                            "request 1 claims the key",
                                            "request 1 is executed, and the upstream breaks off",
                                            "request 1 leaves no answer in the record",
                                            "request 1 arrives at proxy A",
                                            "request 1 claims the key",
                                            "request 1 is executed, and the upstream breaks off"};
    CHECK(searched.trace == shortest);
}

TEST_CASE("the search finds a later attempt that frees the key as if it were the first") {
    Rules rules;
    rules.classify = [](const core::Policy& policy, const core::UpstreamOutcome& outcome, std::uint32_t) {
        return core::classify(policy, outcome, 1);
    };
    CHECK(broken(UnknownOutcome::retry, rules) == "an attempt is never executed twice");
}

TEST_CASE("the search finds a lease that is not looked at before sending") {
    Rules rules;
    rules.renew = [](const store::Renew&, const store::StoredRecord*) { return store::Transition::repeat; };
    CHECK(broken(UnknownOutcome::ask, rules) == "a request is never executed twice");
}

TEST_CASE("the search finds a completion by an owner whose record was taken over") {
    Rules rules;
    rules.complete = [](const store::Complete&, const store::StoredRecord* row) {
        return row != nullptr ? store::Transition::write : store::Transition::stale;
    };
    CHECK(broken(UnknownOutcome::fail, rules) == "a completed record is never replaced");
}

TEST_CASE("the search finds a release by an owner whose record was completed by another") {
    Rules rules;
    rules.release = [](const store::Release&, const store::StoredRecord* row) {
        return row != nullptr ? store::Transition::write : store::Transition::repeat;
    };
    CHECK(broken(UnknownOutcome::retry, rules) == "a completed record is never replaced");
}

TEST_CASE("the search finds a second answer that is told as if it were recorded") {
    Rules rules;
    rules.complete = [](const store::Complete& complete, const store::StoredRecord* row) {
        const auto step = store::transition_for(complete, row);
        return step == store::Transition::stale ? store::Transition::repeat : step;
    };
    CHECK(broken(UnknownOutcome::retry, rules) == "a key has one answer for ever");
}

TEST_CASE("the search finds a request that is in flight for ever") {
    Rules rules;
    rules.effective_state = [](const store::StoredRecord& row, std::int64_t) { return std::optional(row.state); };
    CHECK(broken(UnknownOutcome::hold, rules) == "a request in flight beyond its lease is unknown");
}

}  // namespace
}  // namespace oncegate::record_life
