// Checks that claims and takeovers behave the same on every store.

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_claim_test {
namespace {

using core::State;
using namespace std::chrono_literals;

TEST_CASE("the first claim of a key succeeds as attempt 1") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));

    const auto claimed = require_claimed(client.claim(claim));

    CHECK(claimed.attempt == 1);
    CHECK_FALSE(claimed.took_over);
    CHECK_FALSE(claimed.after_expiry);
    const auto record = require_record(client.lookup(claim.id));
    CHECK(record.id == claim.id);
    CHECK(record.route == "create-payment");
    CHECK(record.state == State::in_flight);
    CHECK(record.attempt == 1);
    CHECK(record.fingerprint == claim.fingerprint);
    CHECK(record.created_ms == claimed.created_ms);
    CHECK(record.lease_until_ms == record.created_ms + 60'000);
    CHECK(record.ttl_ms == 86'400'000);
    CHECK(record.expires_ms == record.lease_until_ms + 86'400'000);
    CHECK_FALSE(record.completed_ms);
    CHECK(record.response == nullptr);
}

TEST_CASE("a record stores the trace ID of its latest attempt in every state") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto stored_trace = [&](const store::TryClaim& claim) {
        return std::string(require_record(client.lookup(claim.id)).trace.trace());
    };
    auto first = make_claim(make_id(1));
    first.trace = http::SpanContext("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
    require_claimed(client.claim(first));
    CHECK(stored_trace(first) == "4bf92f3577b34da6a3ce929d0e0e4736");
    REQUIRE(write_status(client.mark_unknown(make_token(first), "connection closed")) == store::WriteResult::applied);
    CHECK(stored_trace(first) == "4bf92f3577b34da6a3ce929d0e0e4736");

    auto second = make_claim(make_id(1));
    second.take_over_unknown = true;
    second.trace = http::SpanContext("0af7651916cd43dd8448eb211c80319c", {});
    const auto takeover = require_claimed(client.claim(second));
    CHECK(stored_trace(second) == "0af7651916cd43dd8448eb211c80319c");
    auto token = make_token(second);
    token.attempt = takeover.attempt;
    REQUIRE(write_status(client.complete(make_completion(token, "done"))) == store::WriteResult::applied);
    CHECK(stored_trace(second) == "0af7651916cd43dd8448eb211c80319c");

    const auto untraced = make_claim(make_id(2));
    require_claimed(client.claim(untraced));
    CHECK(stored_trace(untraced).empty());
}

TEST_CASE("claiming an in-flight key returns the existing record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto first = make_claim(make_id(1));
    require_claimed(client.claim(first));

    auto second = make_claim(make_id(1), "another request");
    second.take_over_unknown = true;
    const auto record = require_existing(client.claim(second));

    CHECK(record.state == State::in_flight);
    CHECK(record.fingerprint == first.fingerprint);
    CHECK(record.attempt == 1);
}

TEST_CASE("repeating a claim with the same owner returns the same attempt") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    const auto first = require_claimed(client.claim(claim));

    const auto repeated = require_claimed(client.claim(claim));

    CHECK(repeated.attempt == 1);
    CHECK(repeated.created_ms == first.created_ms);
    CHECK_FALSE(repeated.took_over);
}

TEST_CASE("claiming a completed key returns the recorded response") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "{\"id\":7}"))) ==
            store::WriteResult::applied);

    const auto record = require_existing(client.claim(make_claim(make_id(1))));

    CHECK(record.state == State::completed);
    REQUIRE(record.completed_ms);
    CHECK(*record.completed_ms >= record.created_ms);
    REQUIRE(record.response);
    CHECK(record.response->status == 201);
    CHECK(record.response->reason == "Created");
    CHECK(record.response->fields == make_response("")->fields);
    CHECK(record.response->body == "{\"id\":7}");
    CHECK(record.response->body_bytes == 8);
    CHECK(record.response->chunks == 0);
}

TEST_CASE("an expired lease makes the outcome unknown and does not free the key") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    require_claimed(client.claim(make_claim(make_id(1))));
    sut->advance(60s);

    const auto record = require_existing(client.claim(make_claim(make_id(1))));

    CHECK(record.state == State::unknown);
    CHECK(record.cause.kind == core::Cause::Kind::lease_expired);
}

TEST_CASE("take_over_unknown lets an identical request take over a record with an unknown outcome") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto first = make_claim(make_id(1));
    const auto original = require_claimed(client.claim(first));
    if (GENERATE(true, false)) {
        sut->advance(60s);
    } else {
        REQUIRE(write_status(client.mark_unknown(make_token(first), "connection reset")) ==
                store::WriteResult::applied);
    }

    auto second = make_claim(make_id(1));
    second.take_over_unknown = true;
    const auto claimed = require_claimed(client.claim(second));

    CHECK(claimed.attempt == 2);
    CHECK(claimed.took_over);
    CHECK_FALSE(claimed.after_expiry);
    CHECK(claimed.created_ms == original.created_ms);
    const auto record = require_record(client.lookup(first.id));
    CHECK(record.state == State::in_flight);
    CHECK(record.attempt == 2);
    CHECK(record.created_ms == original.created_ms);
    CHECK(record.ttl_ms == first.ttl.count());
    CHECK(record.cause.empty());
}

TEST_CASE("a request with a different fingerprint cannot take over a record with an unknown outcome") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    require_claimed(client.claim(make_claim(make_id(1))));
    sut->advance(60s);

    auto other = make_claim(make_id(1), "another request");
    other.take_over_unknown = true;

    CHECK(require_existing(client.claim(other)).state == State::unknown);
}

TEST_CASE("a takeover needs the operation ID of the record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = [&](std::uint32_t number, std::optional<core::OperationId> operation) {
        auto call = make_claim(make_id(number));
        call.fingerprint.operation = operation;
        call.take_over_unknown = true;
        return client.claim(call);
    };
    constexpr core::OperationId operation{1};
    require_claimed(claim(1, operation));
    require_claimed(claim(2, std::nullopt));
    sut->advance(60s);

    CHECK(require_existing(claim(1, core::OperationId{2})).state == State::unknown);
    CHECK(require_existing(claim(1, std::nullopt)).state == State::unknown);
    CHECK(require_existing(claim(2, operation)).state == State::unknown);
    CHECK(require_claimed(claim(1, operation)).took_over);
    CHECK(require_record(client.lookup(make_id(1))).fingerprint.operation == operation);
}

TEST_CASE("a completed record is never taken over") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto first = make_claim(make_id(1));
    require_claimed(client.claim(first));
    REQUIRE(write_status(client.complete(make_completion(make_token(first), "done"))) == store::WriteResult::applied);
    sut->advance(120s);

    auto second = make_claim(make_id(1));
    second.take_over_unknown = true;

    CHECK(require_existing(client.claim(second)).state == State::completed);
}

TEST_CASE("claims with different record IDs do not conflict") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 20; ++number)
        CHECK(require_claimed(client.claim(make_claim(make_id(number)))).attempt == 1);
}

TEST_CASE("a record keeps its verified caller through a takeover, but not after it has expired") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.fingerprint.caller = core::CallerDigest{1, 2, 3};
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.mark_unknown(make_token(claim), "lost")) == store::WriteResult::applied);

    // The attempt could not recognize its own record if it had another fingerprint than the store.
    auto takeover = make_claim(claim.id);
    takeover.take_over_unknown = true;
    CHECK(require_existing(client.claim(takeover)).fingerprint == claim.fingerprint);
    takeover.fingerprint = claim.fingerprint;
    CHECK(require_claimed(client.claim(takeover)).took_over);
    CHECK(require_record(client.lookup(claim.id)).fingerprint == claim.fingerprint);

    sut->advance(std::chrono::hours(48));
    require_claimed(client.claim(make_claim(claim.id)));
    CHECK_FALSE(require_record(client.lookup(claim.id)).fingerprint.caller);
}

TEST_CASE("SQL syntax in any field is stored as plain data") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const std::string injection = "'; DROP TABLE records; --";
    auto claim = make_claim(store::RecordId(base::Sha256().finish()), injection);
    claim.route = injection;
    claim.fingerprint.spec = injection;
    std::copy_n(injection.begin(), claim.owner.size(), claim.owner.begin());
    std::copy_n(injection.begin(), injection.size(), claim.id.begin());

    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.mark_unknown(make_token(claim), injection)) == store::WriteResult::applied);

    const auto record = require_record(client.lookup(claim.id));
    CHECK(record.route == injection);
    CHECK(record.cause == make_cause(injection));
    CHECK(record.fingerprint == claim.fingerprint);
}

TEST_CASE("a lookup of an unused key returns no record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    CHECK(is_absent(client.lookup(make_id(1))));
}

}  // namespace
}  // namespace oncegate::test::conformance_claim_test
