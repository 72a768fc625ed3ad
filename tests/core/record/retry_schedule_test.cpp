// What becomes of requests that the proxy sends by itself: by record, by the end of an attempt, and by how often it was
// tried.

#include "core/record/retry_schedule.hpp"

#include "core/record/decide.hpp"
#include "support/catch.hpp"

namespace record_retry_schedule_test {

using namespace oncegate::core;
using oncegate::http::SendState;

namespace {

constexpr std::int64_t created_ms = 1'000;

Policy inbox(UnknownOutcome rule) {
    Policy policy;
    policy.delivery = Delivery::async;
    policy.unknown_outcome = rule;
    policy.completer.emplace();
    return policy;
}

Record standing_in(State state) {
    Record record;
    record.state = state;
    record.created_ms = created_ms;
    record.now_ms = 10'000;
    record.lease_until_ms = 15'000;
    return record;
}

Disposition after_status(int status, std::string_view outcome_field = {}, UnknownOutcome rule = UnknownOutcome::retry) {
    auto policy = inbox(rule);
    policy.record.upstream_decides = !outcome_field.empty();
    UpstreamResponse answer;
    answer.status = status;
    answer.outcome_field = outcome_field;
    return classify(policy, answer, 1);
}

RetryDecision::Kind step_after(UnknownOutcome rule, Disposition verdict) {
    return after_attempt(inbox(rule), verdict, 1, {}).kind;
}

}  // namespace

TEST_CASE("duplicates of a message get the accepted answer whatever became of it") {
    const auto policy = inbox(UnknownOutcome::retry);
    for (const auto state : {State::in_flight, State::unknown, State::completed, State::not_replayable}) {
        const auto record = standing_in(state);
        CHECK(std::holds_alternative<Accept>(decide(policy, &record, {})));
        const auto other = decide(policy, &record, {.fingerprint_matches = false});
        CHECK(std::get<Reject>(other).kind == ProblemKind::key_reused);
    }
    const auto expired = standing_in(State::tombstone);
    CHECK(std::holds_alternative<Forward>(decide(policy, &expired, {})));
    CHECK(std::holds_alternative<Forward>(decide(policy, nullptr, {})));
}

TEST_CASE("only success completes a message, and nothing frees its key") {
    CHECK(after_status(200) == Disposition::complete);
    CHECK(after_status(204) == Disposition::complete);
    CHECK(after_status(302) == Disposition::permanent_failure);
    CHECK(after_status(400) == Disposition::permanent_failure);
    CHECK(after_status(410) == Disposition::permanent_failure);
    CHECK(after_status(429) == Disposition::retryable);
    CHECK(after_status(503) == Disposition::retryable);
    CHECK(after_status(500) == Disposition::unknown);
    CHECK(after_status(502) == Disposition::unknown);
    CHECK(after_status(400, "record") == Disposition::complete);
    CHECK(after_status(200, "free") == Disposition::retryable);
    CHECK(after_status(200, "unknown") == Disposition::unknown);
    const auto policy = inbox(UnknownOutcome::retry);
    CHECK(classify(policy, Failure{Failure::Cause::unreachable, SendState::not_sent}, 1) == Disposition::retryable);
    CHECK(classify(policy, Failure{Failure::Cause::timeout, SendState::maybe_processed}, 1) == Disposition::unknown);
}

TEST_CASE("a kept request is sent while its outcome is open, waited for while somebody is at it, else forgotten",
          "[R63]") {
    const auto step = [](State state) {
        const auto record = standing_in(state);
        return when_due(&record, created_ms).kind;
    };
    CHECK(step(State::unknown) == DueAction::Kind::send);
    CHECK(step(State::in_flight) == DueAction::Kind::wait);
    for (const auto state : {State::completed, State::not_replayable, State::tombstone})
        CHECK(step(state) == DueAction::Kind::drop);
    CHECK(when_due(nullptr, created_ms).kind == DueAction::Kind::drop);
    const auto of_another_life = standing_in(State::unknown);
    CHECK(when_due(&of_another_life, created_ms + 1).kind == DueAction::Kind::drop);
}

TEST_CASE("one that runs is looked at again when its lease would have passed, and once a minute") {
    auto record = standing_in(State::in_flight);
    CHECK(when_due(&record, created_ms).pause == milliseconds(5'000));
    record.lease_until_ms = record.now_ms + 3'600'000;
    CHECK(when_due(&record, created_ms).pause == milliseconds(60'000));
    record.lease_until_ms = record.now_ms;
    CHECK(when_due(&record, created_ms).pause == milliseconds(1));
}

TEST_CASE("what the upstream did not take is sent again, and what it may have done only under retry", "[R62][R63]") {
    for (const auto rule : {UnknownOutcome::hold, UnknownOutcome::retry}) {
        CHECK(step_after(rule, Disposition::complete) == RetryDecision::Kind::done);
        CHECK(step_after(rule, Disposition::complete_unreplayable) == RetryDecision::Kind::done);
        CHECK(step_after(rule, Disposition::retryable) == RetryDecision::Kind::again);
        CHECK(step_after(rule, Disposition::permanent_failure) == RetryDecision::Kind::give_up);
    }
    CHECK(step_after(UnknownOutcome::retry, Disposition::unknown) == RetryDecision::Kind::again);
    CHECK(step_after(UnknownOutcome::hold, Disposition::unknown) == RetryDecision::Kind::give_up);
    CHECK(sends_once(inbox(UnknownOutcome::hold)));
    CHECK_FALSE(sends_once(inbox(UnknownOutcome::retry)));
}

TEST_CASE("an upstream that asks for more time gets it, up to the longest pause") {
    auto policy = inbox(UnknownOutcome::retry);
    policy.completer = CompleterRule{milliseconds(60'000), 6, milliseconds(5'000), milliseconds(30'000)};
    const auto pause = [&](milliseconds asked) {
        return after_attempt(policy, Disposition::retryable, 2, asked).pause.count();
    };
    CHECK(pause(milliseconds(3'000)) == 10'000);
    CHECK(pause(milliseconds(12'000)) == 12'000);
    CHECK(pause(milliseconds(3'600'000)) == 30'000);
}

TEST_CASE("pauses double up to the longest, and after the last attempt a request is given up") {
    auto policy = inbox(UnknownOutcome::retry);
    policy.completer = CompleterRule{milliseconds(60'000), 6, milliseconds(5'000), milliseconds(30'000)};
    const auto pause = [&](std::uint32_t attempts) {
        const auto sequel = after_attempt(policy, Disposition::unknown, attempts, {});
        CHECK(sequel.kind == RetryDecision::Kind::again);
        return sequel.pause.count();
    };
    CHECK(pause(1) == 5'000);
    CHECK(pause(2) == 10'000);
    CHECK(pause(3) == 20'000);
    CHECK(pause(4) == 30'000);
    CHECK(pause(5) == 30'000);
    CHECK(after_attempt(policy, Disposition::unknown, 6, {}).kind == RetryDecision::Kind::give_up);
    CHECK(after_attempt(policy, Disposition::retryable, 7, {}).kind == RetryDecision::Kind::give_up);
    policy.completer->attempts = 1000;
    CHECK(pause(999) == 30'000);  // no overflow on the way
}

TEST_CASE("the proxy's own attempts are never counted too low, whoever else was at the request", "[R63]") {
    Policy completer;
    completer.completer.emplace();
    CHECK(own_attempts(completer, 1, 2) == 1);   // the client's one, then the proxy's
    CHECK(own_attempts(completer, 1, 7) == 1);   // clients came back five times
    CHECK(own_attempts(completer, 40, 2) == 1);  // the client's one was long under way
    CHECK(own_attempts(completer, 4, 5) == 4);
    const auto messages = inbox(UnknownOutcome::retry);
    CHECK(own_attempts(messages, 1, 2) == 2);    // the first was made when the message came
    CHECK(own_attempts(messages, 500, 3) == 3);  // it waited long for room
}

}  // namespace record_retry_schedule_test
