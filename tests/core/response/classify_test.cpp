// Tests the classification of upstream failures, responses and outcome probes.

#include "core/response/classify.hpp"

#include <algorithm>
#include <chrono>
#include <vector>

#include "core/policy/presets.hpp"
#include "core/record/redirect.hpp"
#include "support/catch.hpp"

namespace record_classify_test {

using namespace oncegate::core;
using oncegate::http::SendState;
using namespace std::chrono_literals;

namespace {

UpstreamOutcome make_response(int status, std::string_view outcome_field = {}) {
    UpstreamResponse response;
    response.status = status;
    response.outcome_field = outcome_field;
    return response;
}

Disposition classify_first(const Policy& policy, const UpstreamOutcome& outcome) {
    return classify(policy, outcome, {1});
}

Policy make_policy(UnknownOutcomeRule rule) {
    Policy policy;
    policy.unknown_outcome = rule;
    return policy;
}

}  // namespace

TEST_CASE("any failure before the request is sent releases the key") {
    for (const auto cause : {Failure::Cause::unreachable, Failure::Cause::broken, Failure::Cause::timeout}) {
        for (const auto rule :
             {UnknownOutcomeRule::hold, UnknownOutcomeRule::ask, UnknownOutcomeRule::retry, UnknownOutcomeRule::fail}) {
            CHECK(classify_first(make_policy(rule), Failure{cause, SendState::not_sent}) == Disposition::release);
        }
    }
}

TEST_CASE("a failure after the first request byte is sent upstream leaves the outcome unknown") {
    for (const auto cause : {Failure::Cause::broken, Failure::Cause::timeout}) {
        CHECK(classify_first(make_policy(UnknownOutcomeRule::hold), Failure{cause, SendState::maybe_processed}) ==
              Disposition::unknown);
        CHECK(classify_first(make_policy(UnknownOutcomeRule::retry), Failure{cause, SendState::maybe_processed}) ==
              Disposition::unknown);
        CHECK(classify_first(make_policy(UnknownOutcomeRule::fail), Failure{cause, SendState::maybe_processed}) ==
              Disposition::complete_failure);
    }
}

TEST_CASE("by default a response is recorded unless its status is in free_statuses or unknown_statuses") {
    const Policy policy;
    const std::vector<int> free_statuses{307, 308, 401, 403, 407, 409, 419, 421, 423, 425, 429};
    const std::vector<int> unknown_statuses{408, 502, 503, 504, 520, 522, 524, 529};
    for (int status = 200; status < 1000; ++status) {
        auto expected = Disposition::complete;
        if (std::count(free_statuses.begin(), free_statuses.end(), status) > 0) expected = Disposition::release;
        if (std::count(unknown_statuses.begin(), unknown_statuses.end(), status) > 0) expected = Disposition::unknown;
        INFO("status " << status);
        CHECK(classify_first(policy, make_response(status)) == expected);
    }
}

TEST_CASE("a conditional status releases the key only with evidence, and a listed status always does") {
    const auto classify_503 = [](const Policy& policy, Evidence evidence) {
        UpstreamResponse response;
        response.status = 503;
        response.evidence = evidence;
        return classify_first(policy, response);
    };
    Policy policy;
    CHECK(classify_503(policy, Evidence::refusal) == Disposition::release);
    CHECK(classify_503(policy, Evidence::none) == Disposition::unknown);
    CHECK(classify_503(policy, Evidence::gateway_error) == Disposition::unknown);

    policy.delivery = Delivery::async;
    CHECK(classify_503(policy, Evidence::refusal) == Disposition::retryable);
    CHECK(classify_503(policy, Evidence::none) == Disposition::unknown);

    policy = Policy();
    policy.record.unknown_statuses = {503};
    CHECK(classify_503(policy, Evidence::refusal) == Disposition::unknown);
    CHECK(classify_503(policy, Evidence::not_forwarded) == Disposition::release);

    policy = Policy();
    policy.record.free_statuses = {503};
    CHECK(classify_503(policy, Evidence::gateway_error) == Disposition::release);
    policy.record.free_statuses = {429};
    CHECK(classify_503(policy, Evidence::refusal) == Disposition::complete);
}

TEST_CASE("unknown_outcome: fail records an upstream 502 or 504") {
    CHECK(classify_first(make_policy(UnknownOutcomeRule::fail), make_response(502)) == Disposition::complete);
    CHECK(classify_first(make_policy(UnknownOutcomeRule::fail), make_response(504)) == Disposition::complete);
}

TEST_CASE("a failed attempt releases the idempotency key only if it is the first attempt") {
    const auto policy = make_policy(UnknownOutcomeRule::retry);
    CHECK(classify(policy, make_response(429), {2}) == Disposition::unknown);
    CHECK(classify(policy, Failure{Failure::Cause::unreachable, SendState::not_sent}, {2}) == Disposition::unknown);
    CHECK(classify(policy, make_response(201), {2}) == Disposition::complete);
}

TEST_CASE("a server error is neither recorded nor released with receipts") {
    auto policy = make_policy(UnknownOutcomeRule::retry);
    policy.record.free_statuses = StatusSet{429, 502, 503};
    CHECK(classify_first(policy, make_response(500)) == Disposition::complete);
    policy.receipts = true;
    for (const int status : {500, 502, 503, 529, 999})
        CHECK(classify_first(policy, make_response(status)) == Disposition::unknown);
    CHECK(classify_first(policy, make_response(402)) == Disposition::complete);
    CHECK(classify_first(policy, make_response(429)) == Disposition::release);
}

TEST_CASE("a response that cannot be stored completes the record as not replayable") {
    UpstreamResponse response;
    response.status = 200;
    response.storability = Storability::too_large;
    CHECK(classify_first(Policy(), response) == Disposition::complete_unreplayable);
    response.storability = Storability::no_store;
    CHECK(classify_first(Policy(), response) == Disposition::complete_unreplayable);
    response.status = 429;
    CHECK(classify_first(Policy(), response) == Disposition::release);
}

TEST_CASE("an outcome probe response is classified by its status and the age of the record") {
    AskRule rule;
    CHECK(classify_probe(rule, 404, 2h) == ProbeResult::inconclusive);
    rule.not_done = {404};
    CHECK(classify_probe(rule, 200, 0ms) == ProbeResult::done);
    CHECK(classify_probe(rule, 204, 2h) == ProbeResult::inconclusive);
    rule.not_done_after = 30s;
    CHECK(classify_probe(rule, 404, 30s) == ProbeResult::not_done);
    CHECK(classify_probe(rule, 404, 29s) == ProbeResult::not_yet);  // the request may still be running
    CHECK(classify_probe(rule, 500, 2h) == ProbeResult::inconclusive);
    CHECK(classify_probe(rule, std::nullopt, 2h) == ProbeResult::inconclusive);
}

TEST_CASE("each unknown outcome has a human-readable reason") {
    CHECK(cause_text(cause_of(Failure{Failure::Cause::timeout, SendState::maybe_processed})) ==
          "the upstream timed out");
    CHECK(cause_text(cause_of(Failure{Failure::Cause::broken, SendState::maybe_processed})) ==
          "the upstream connection failed after the request was sent");
    CHECK(cause_text(cause_of(Failure{Failure::Cause::unreachable, SendState::not_sent})) ==
          "the upstream could not be reached");
    CHECK(cause_text(cause_of(make_response(502))) == "the upstream returned status 502");
}

TEST_CASE("the Idempotency-Outcome header overrides the status code rules only if upstream_decides is set") {
    Policy policy;
    CHECK(classify_first(policy, make_response(200, "free")) == Disposition::complete);
    policy.record.upstream_decides = true;
    CHECK(classify_first(policy, make_response(200, "free")) == Disposition::release);
    CHECK(classify_first(policy, make_response(503, "record")) == Disposition::complete);
    CHECK(classify_first(policy, make_response(200, "unknown")) == Disposition::unknown);
    CHECK(classify_first(policy, make_response(200, "nonsense")) == Disposition::complete);
    CHECK(classify(policy, make_response(200, "free"), {2}) == Disposition::unknown);
}

TEST_CASE("a request that the upstream refused before processing it is treated as never sent") {
    const auto cause = GENERATE(Failure::Cause::unreachable, Failure::Cause::broken, Failure::Cause::timeout);
    auto policy = make_policy(GENERATE(UnknownOutcomeRule::hold, UnknownOutcomeRule::ask, UnknownOutcomeRule::retry,
                                       UnknownOutcomeRule::fail));
    const Failure refused{cause, SendState::refused};
    const Failure not_sent{cause, SendState::not_sent};
    CHECK(classify_first(policy, refused) == Disposition::release);
    CHECK(classify(policy, refused, {2}) == classify(policy, not_sent, {2}));
    policy.delivery = Delivery::async;
    CHECK(classify_first(policy, refused) == Disposition::retryable);
}

TEST_CASE("a redirect that may follow the effect never lets the request be sent again") {
    UpstreamResponse redirect;
    redirect.status = 307;
    Policy async;
    async.delivery = Delivery::async;
    CHECK(classify(Policy(), redirect, {1}) == Disposition::release);
    CHECK(classify(async, redirect, {1}) == Disposition::retryable);
    redirect.redirects_elsewhere = true;
    CHECK(classify(Policy(), redirect, {1}) == Disposition::complete);
    CHECK(classify(Policy(), redirect, {2}) == Disposition::complete);
    CHECK(classify(async, redirect, {1}) == Disposition::unknown);
    redirect.storability = Storability::no_store;
    CHECK(classify(Policy(), redirect, {1}) == Disposition::complete);
    Policy deciding;
    deciding.record.upstream_decides = true;
    redirect.outcome_field = "free";
    CHECK(classify(deciding, redirect, {1}) == Disposition::release);
}

TEST_CASE("a redirect whose target cannot be resolved does not release the key") {
    oncegate::http::RequestHead request;
    request.target = "/pay";
    const auto leads_elsewhere = [&](std::string_view location) {
        oncegate::http::ResponseHead response;
        response.status = 307;
        response.fields.add("Location", location);
        return redirects_elsewhere(Policy(), request, response);
    };
    CHECK(leads_elsewhere("myapp:paid"));
    CHECK(leads_elsewhere("not a reference"));
    CHECK_FALSE(leads_elsewhere("pay"));
}

TEST_CASE("only the defined values of Idempotency-Receipt are receipts") {
    CHECK(read_receipt({{"idempotency-receipt", "committed"}}) == Receipt::committed);
    CHECK(read_receipt({{"Idempotency-Receipt", "rolled-back"}}) == Receipt::rolled_back);
    CHECK(read_receipt({{"Idempotency-Receipt", "not-saved"}}) == Receipt::not_saved);
    CHECK(read_receipt({{"Idempotency-Receipt", "uncommitted"}}) == Receipt::none);
    CHECK(read_receipt({{"Idempotency-Receipt", "after-commit"}}) == Receipt::after_commit);
    CHECK(read_receipt({}) == Receipt::none);
}

TEST_CASE("with receipts, a committed response is recorded, and an error cannot replace an earlier commit") {
    using enum Disposition;
    auto policy = make_policy(UnknownOutcomeRule::retry);
    policy.receipts = true;
    struct Row {
        int status;
        Receipt receipt;
        Disposition first;
        Disposition later;
    };
    const Row rows[] = {
        {201, Receipt::committed, complete, complete},   {409, Receipt::committed, complete, complete},
        {307, Receipt::committed, complete, complete},   {500, Receipt::committed, unknown, unknown},
        {409, Receipt::rolled_back, release, unknown},   {422, Receipt::rolled_back, complete, complete},
        {500, Receipt::rolled_back, unknown, unknown},   {422, Receipt::not_saved, complete, complete},
        {409, Receipt::not_saved, release, unknown},     {201, Receipt::none, complete, complete},
        {302, Receipt::none, complete, unknown},         {404, Receipt::none, complete, unknown},
        {500, Receipt::none, unknown, unknown},          {401, Receipt::none, release, unknown},
        {401, Receipt::after_commit, unknown, unknown},  {429, Receipt::after_commit, unknown, unknown},
        {400, Receipt::after_commit, complete, unknown},
    };
    for (const auto& row : rows) {
        CAPTURE(row.status, row.receipt);
        const UpstreamResponse response{.status = row.status, .outcome_field = "", .receipt = row.receipt};
        CHECK(classify(policy, response, {1}) == row.first);
        CHECK(classify(policy, response, {2}) == row.later);
        // A route without receipts ignores the header.
        CHECK(classify_first({}, response) == classify_first({}, make_response(row.status)));
    }
}

TEST_CASE("a receipt is missing if a status below 400 may have had an effect and is not committed") {
    auto policy = make_policy(UnknownOutcomeRule::retry);
    const auto missing = [&](int status, Receipt receipt, bool redirects_elsewhere = false) {
        UpstreamResponse response{.status = status, .outcome_field = "", .receipt = receipt};
        response.redirects_elsewhere = redirects_elsewhere;
        return find_missing_receipt(policy, response);
    };
    CHECK(missing(201, Receipt::none) == MissingReceipt::none);
    policy.receipts = true;
    for (const auto delivery : {Delivery::sync, Delivery::async}) {
        policy.delivery = delivery;
        CHECK(missing(201, Receipt::none) == MissingReceipt::success);
        CHECK(missing(200, Receipt::rolled_back) == MissingReceipt::success);
        CHECK(missing(302, Receipt::none) == MissingReceipt::redirect);
        CHECK(missing(303, Receipt::rolled_back) == MissingReceipt::redirect);
        CHECK(missing(307, Receipt::none, true) == MissingReceipt::redirect);
        CHECK(missing(201, Receipt::committed) == MissingReceipt::none);
        CHECK(missing(400, Receipt::none) == MissingReceipt::none);
        CHECK(missing(307, Receipt::none) == MissingReceipt::none);
    }
}

TEST_CASE("a retry is refused by a final 4xx from outside the middleware") {
    auto policy = make_policy(UnknownOutcomeRule::retry);
    policy.receipts = true;
    const auto refuses = [&](int status, Receipt receipt, std::uint32_t attempt) {
        return refuses_retry(policy, {.status = status, .outcome_field = "", .receipt = receipt}, attempt);
    };
    CHECK(refuses(404, Receipt::none, 2));
    CHECK_FALSE(refuses(404, Receipt::none, 1));
    CHECK_FALSE(refuses(404, Receipt::not_saved, 2));
    for (const int status : {302, 429, 500}) CHECK_FALSE(refuses(status, Receipt::none, 2));
}

TEST_CASE("an attempt keeps its claim after a timeout only if another one could run beside it") {
    for (const auto rule : {UnknownOutcomeRule::hold, UnknownOutcomeRule::ask, UnknownOutcomeRule::fail})
        CHECK_FALSE(stays_in_flight(make_policy(rule)));
    auto policy = make_policy(UnknownOutcomeRule::retry);
    CHECK(stays_in_flight(policy));
    policy.receipts = true;
    CHECK_FALSE(stays_in_flight(policy));
    policy.order.emplace();
    CHECK(stays_in_flight(policy));
    policy = make_policy(UnknownOutcomeRule::hold);
    policy.order.emplace();
    CHECK(stays_in_flight(policy));
}

TEST_CASE("a gateway timeout keeps the sequence value unless there is evidence or a declaration") {
    auto policy = preset(GENERATE("webhook", "cloudevents", "stripe-v2")).value();
    allow_repetition(policy);
    policy.delivery = Delivery::async;
    const auto restores = [&](const UpstreamOutcome& outcome) { return restores_sequence(policy, outcome, {1}); };
    for (const int status : {400, 429, 500, 502, 503}) CHECK(restores(make_response(status)));
    CHECK(restores(Failure{Failure::Cause::timeout, SendState::not_sent}));
    CHECK_FALSE(restores(Failure{Failure::Cause::timeout, SendState::maybe_processed}));
    CHECK_FALSE(restores(make_response(200)));
    for (const int status : {504, 524}) {
        CHECK_FALSE(restores(make_response(status)));
        CHECK(classify_first(policy, make_response(status)) == Disposition::retryable);
    }

    auto unsent = std::get<UpstreamResponse>(make_response(504));
    unsent.evidence = Evidence::not_forwarded;
    CHECK(restores(unsent));
    CHECK_FALSE(restores(make_response(504, "free")));
    policy.record.upstream_decides = true;
    CHECK(restores(make_response(504, "free")));

    policy.record.free_statuses.remove({502});
    CHECK_FALSE(restores(make_response(502)));
    CHECK_FALSE(restores(make_response(504)));
    policy.record.free_statuses.merge({504});
    CHECK(restores(make_response(504)));
    CHECK_FALSE(restores(make_response(524)));
}

TEST_CASE("an error that follows a commit keeps the sequence value") {
    auto policy = preset(GENERATE("webhook", "receipts")).value();
    policy.delivery = Delivery::async;
    policy.receipts = true;
    const auto restores = [&](int status, Receipt receipt) {
        return restores_sequence(policy, UpstreamResponse{.status = status, .outcome_field = "", .receipt = receipt},
                                 {1});
    };
    for (const int status : {404, 429}) {
        CAPTURE(status);
        CHECK_FALSE(restores(status, Receipt::after_commit));
        CHECK(restores(status, Receipt::not_saved));
        CHECK(restores(status, Receipt::none));
    }
    CHECK_FALSE(restores(500, Receipt::committed));
    policy.receipts = false;
    CHECK(restores(429, Receipt::after_commit));
}

TEST_CASE("an unknown outcome blocks a key unless the policy retries or queues the request") {
    CHECK_FALSE(can_block_keys(make_policy(UnknownOutcomeRule::retry)));
    auto policy = make_policy(GENERATE(UnknownOutcomeRule::hold, UnknownOutcomeRule::ask, UnknownOutcomeRule::fail));
    CHECK(can_block_keys(policy));
    policy.delivery = Delivery::async;
    CHECK_FALSE(can_block_keys(policy));
}

TEST_CASE("only a conditional free status can lack evidence") {
    const auto policy = make_policy(GENERATE(UnknownOutcomeRule::hold, UnknownOutcomeRule::fail));
    struct Row {
        int status;
        Evidence evidence;
        bool needs_evidence;
    };
    const Row rows[] = {
        {201, Evidence::none, false},          {401, Evidence::none, false},    {502, Evidence::none, false},
        {502, Evidence::not_forwarded, false}, {503, Evidence::refusal, false}, {503, Evidence::none, true},
    };
    for (const auto& row : rows) {
        CAPTURE(row.status, row.evidence);
        const UpstreamResponse response{.status = row.status, .outcome_field = "", .evidence = row.evidence};
        CHECK(lacks_evidence(policy, response) == row.needs_evidence);
    }
}

}  // namespace record_classify_test
