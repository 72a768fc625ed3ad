// What an attempt's end means for the record: failures by bytes on the wire, answers by the status table.

#include "core/record/classify.hpp"

#include <algorithm>
#include <chrono>
#include <vector>

#include "support/catch.hpp"

namespace record_classify_test {

using namespace oncegate::core;
using oncegate::http::SendState;
using namespace std::chrono_literals;

namespace {

UpstreamOutcome answered(int status, std::string_view outcome_field = {}) {
    UpstreamResponse answer;
    answer.status = status;
    answer.outcome_field = outcome_field;
    return answer;
}

Disposition first(const Policy& policy, const UpstreamOutcome& outcome) { return classify(policy, outcome, 1); }

Policy with(UnknownOutcome rule) {
    Policy policy;
    policy.unknown_outcome = rule;
    return policy;
}

}  // namespace

TEST_CASE("a failure with nothing sent frees the key whatever the cause", "[R61]") {
    for (const auto cause : {Failure::Cause::unreachable, Failure::Cause::broken, Failure::Cause::timeout}) {
        for (const auto rule :
             {UnknownOutcome::hold, UnknownOutcome::ask, UnknownOutcome::retry, UnknownOutcome::fail}) {
            CHECK(first(with(rule), Failure{cause, SendState::not_sent}) == Disposition::release);
        }
    }
}

TEST_CASE("a failure after the first byte leaves the outcome unknown", "[R62]") {
    for (const auto cause : {Failure::Cause::broken, Failure::Cause::timeout}) {
        CHECK(first(with(UnknownOutcome::hold), Failure{cause, SendState::maybe_processed}) == Disposition::unknown);
        CHECK(first(with(UnknownOutcome::retry), Failure{cause, SendState::maybe_processed}) == Disposition::unknown);
        CHECK(first(with(UnknownOutcome::fail), Failure{cause, SendState::maybe_processed}) ==
              Disposition::complete_failure);
    }
}

TEST_CASE("the default table frees and doubts exactly the listed statuses", "[R91][R144]") {
    const Policy policy;
    const std::vector<int> freeing{307, 308, 401, 403, 407, 408, 409, 421, 423, 425, 429, 503};
    const std::vector<int> doubtful{502, 504};
    for (int status = 200; status < 600; ++status) {
        auto expected = Disposition::complete;
        if (std::count(freeing.begin(), freeing.end(), status) > 0) expected = Disposition::release;
        if (std::count(doubtful.begin(), doubtful.end(), status) > 0) expected = Disposition::unknown;
        INFO("status " << status);
        CHECK(first(policy, answered(status)) == expected);
    }
}

TEST_CASE("under fail a doubtful status is the result", "[R63]") {
    CHECK(first(with(UnknownOutcome::fail), answered(502)) == Disposition::complete);
    CHECK(first(with(UnknownOutcome::fail), answered(504)) == Disposition::complete);
}

TEST_CASE("from the second attempt on nothing frees the key", "[R62]") {
    const auto policy = with(UnknownOutcome::retry);
    CHECK(classify(policy, answered(429), 2) == Disposition::unknown);
    CHECK(classify(policy, Failure{Failure::Cause::unreachable, SendState::not_sent}, 2) == Disposition::unknown);
    CHECK(classify(policy, answered(201), 2) == Disposition::complete);
}

TEST_CASE("only an attempt that has told its name and would free its key may have noted more", "[R61][R62]") {
    Policy policy;
    const UpstreamOutcome unsent = Failure{Failure::Cause::unreachable, SendState::not_sent};
    CHECK_FALSE(may_have_begun(policy, answered(503), Disposition::release));
    policy.expose_token = true;
    CHECK(may_have_begun(policy, answered(503), Disposition::release));
    CHECK_FALSE(may_have_begun(policy, answered(503), Disposition::unknown));
    CHECK_FALSE(may_have_begun(policy, answered(201), Disposition::complete));
    CHECK_FALSE(may_have_begun(policy, unsent, Disposition::release));
}

TEST_CASE("what cannot be kept completes without a response", "[R86][R83]") {
    UpstreamResponse answer;
    answer.status = 200;
    answer.storability = Storability::too_large;
    CHECK(first(Policy(), answer) == Disposition::complete_unreplayable);
    answer.storability = Storability::no_store;
    CHECK(first(Policy(), answer) == Disposition::complete_unreplayable);
    answer.status = 503;
    CHECK(first(Policy(), answer) == Disposition::release);
}

TEST_CASE("a key is percent-encoded in the question about it", "[R62]") {
    AskRule rule;
    rule.get = "/payments/by-key/{key}/status?full=1";
    CHECK(probe_target(rule, "a b;c?\xC3\xA9") == "/payments/by-key/a%20b%3Bc%3F%C3%A9/status?full=1");
    CHECK(probe_target(rule, "...") == "/payments/by-key/.../status?full=1");
    CHECK(probe_target(rule, "..") == std::nullopt);
    CHECK(probe_target(rule, ".") == std::nullopt);
    rule.get = "/by/.{key}";
    CHECK(probe_target(rule, ".") == std::nullopt);
    rule.get = "/by?key={key}";
    CHECK(probe_target(rule, "..") == "/by?key=..");
}

TEST_CASE("a key in which a server may see other segments is not put into a path", "[R62]") {
    using namespace std::string_view_literals;
    AskRule rule;
    for (const auto key : {"x/../../admin"sv, "a/b"sv, "..\\admin"sv, "..%2Fadmin"sv, "%2e%2e"sv, "a\0b"sv}) {
        CAPTURE(key);
        rule.get = "/receipts/{key}?full=1";
        CHECK(probe_target(rule, key) == std::nullopt);
        rule.get = "/receipts?full=1&key={key}";
        CHECK(probe_target(rule, key).has_value());
    }
    CHECK(probe_target(rule, "x/..") == "/receipts?full=1&key=x%2F..");
}

TEST_CASE("an upstream that is asked can say done, not done, or nothing of use", "[R62]") {
    AskRule rule;
    rule.done = {200, 204};
    rule.not_done = {404};
    CHECK(classify_probe(rule, 204, 0ms) == ProbeResult::done);
    rule.not_done_after = 30s;
    CHECK(classify_probe(rule, 404, 30s) == ProbeResult::not_done);
    CHECK(classify_probe(rule, 404, 29s) == ProbeResult::not_yet);  // it may still be at it
    CHECK(classify_probe(rule, 500, 2h) == ProbeResult::unclear);
    CHECK(classify_probe(rule, std::nullopt, 2h) == ProbeResult::unclear);
}

TEST_CASE("an unknown record says for people why it is unknown", "[R62]") {
    CHECK(reason_text(Failure{Failure::Cause::timeout, SendState::maybe_processed}) ==
          "the upstream did not answer in time");
    CHECK(reason_text(Failure{Failure::Cause::broken, SendState::maybe_processed}) ==
          "the upstream broke off after the request was sent");
    CHECK(reason_text(Failure{Failure::Cause::unreachable, SendState::not_sent}) ==
          "the upstream could not be reached");
    CHECK(reason_text(answered(502)) == "the upstream answered 502");
}

TEST_CASE("the upstream overrules the table only where the policy lets it", "[R91]") {
    Policy policy;
    CHECK(first(policy, answered(200, "free")) == Disposition::complete);
    policy.record.upstream_decides = true;
    CHECK(first(policy, answered(200, "free")) == Disposition::release);
    CHECK(first(policy, answered(503, "record")) == Disposition::complete);
    CHECK(first(policy, answered(200, "unknown")) == Disposition::unknown);
    CHECK(first(policy, answered(200, "nonsense")) == Disposition::complete);
    CHECK(classify(policy, answered(200, "free"), 2) == Disposition::unknown);
}

TEST_CASE("a request that the server refused counts as not sent", "[R61]") {
    const auto cause = GENERATE(Failure::Cause::unreachable, Failure::Cause::broken, Failure::Cause::timeout);
    auto policy =
        with(GENERATE(UnknownOutcome::hold, UnknownOutcome::ask, UnknownOutcome::retry, UnknownOutcome::fail));
    const Failure refused{cause, SendState::refused};
    const Failure not_sent{cause, SendState::not_sent};
    CHECK(first(policy, refused) == Disposition::release);
    CHECK(classify(policy, refused, 2) == classify(policy, not_sent, 2));
    policy.expose_token = true;
    CHECK_FALSE(may_have_begun(policy, refused, Disposition::release));
    policy.delivery = Delivery::async;
    CHECK(first(policy, refused) == Disposition::retryable);
}

}  // namespace record_classify_test
