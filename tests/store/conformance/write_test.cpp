// Checks fenced writes on every store: a write identifies its attempt and has no effect if that attempt was superseded.

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_write_test {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

/// A key that `second` took over after the lease of `first` expired.
struct TakenOverKey {
    explicit TakenOverKey(StoreUnderTest& sut, Client& client)
        : first(make_claim(make_id(1))), second(make_claim(make_id(1))) {
        require_claimed(client.claim(first));
        sut.advance(60s);
        ended = store::ended_attempt(require_record(client.lookup(first.id)));
        second.take_over_unknown = true;
        second.previous = ended;
        require_claimed(client.claim(second));
    }
    store::TryClaim first;
    store::TryClaim second;
    store::EndedAttempt ended;  ///< The attempt of `first`.
};

TEST_CASE("completing twice with the same token keeps the first response") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));

    CHECK(write_status(client.complete(make_completion(make_token(claim), "first"))) == WriteResult::applied);
    CHECK(write_status(client.complete(make_completion(make_token(claim), "second"))) == WriteResult::applied);

    CHECK(require_record(client.lookup(claim.id)).response->body == "first");
}

TEST_CASE("a late response completes the unknown record of the same attempt") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    if (GENERATE(true, false)) {
        sut->advance(10min);
    } else {
        REQUIRE(write_status(client.mark_unknown(make_token(claim), "timeout")) == WriteResult::applied);
    }
    REQUIRE(require_record(client.lookup(claim.id)).state == State::unknown);

    CHECK(write_status(client.complete(make_completion(make_token(claim), "late"))) == WriteResult::applied);

    const auto record = require_record(client.lookup(claim.id));
    CHECK(record.state == State::completed);
    CHECK(record.response->body == "late");
    CHECK(record.cause.empty());
}

TEST_CASE("the original attempt can still record its response after an inconclusive outcome probe") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const TakenOverKey key(*sut, client);
    sut->advance(1s);
    store::MarkUnknown restore{make_token(key.second, 2), make_cause("inconclusive probe"), key.ended};
    REQUIRE(write_status(run(client.io, client.store->execute(restore))) == WriteResult::applied);
    const auto record = require_record(client.lookup(key.first.id));
    CHECK(record.state == State::unknown);
    CHECK(record.cause == make_cause("inconclusive probe"));
    CHECK(record.attempt == 1);
    CHECK(record.lease_until_ms == key.ended.lease_until_ms);

    CHECK(write_status(client.complete(make_completion(make_token(key.second, 2), "probe"))) == WriteResult::stale);
    CHECK(write_status(client.complete(make_completion(make_token(key.first), "late"))) == WriteResult::applied);
    CHECK(require_record(client.lookup(key.first.id)).response->body == "late");
}

TEST_CASE("a takeover fails if the attempt has continued since the record was read") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto first = make_claim(make_id(1));
    require_claimed(client.claim(first));
    sut->advance(61s);
    auto second = make_claim(first.id);
    second.take_over_unknown = true;
    second.previous = store::ended_attempt(require_record(client.lookup(first.id)));

    REQUIRE(write_status(client.renew(make_token(first), 60s)) == WriteResult::applied);
    REQUIRE(write_status(client.mark_unknown(make_token(first), "reset")) == WriteResult::applied);
    CHECK(require_existing(client.claim(second)).owner == first.owner);
}

TEST_CASE("all writes by a previous owner are rejected as stale after another attempt takes over the record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const TakenOverKey key(*sut, client);
    const auto stale = make_token(key.first, 1);

    CHECK(write_status(client.complete(make_completion(stale, "stale"))) == WriteResult::stale);
    CHECK(write_status(client.release(stale)) == WriteResult::stale);
    CHECK(write_status(client.mark_unknown(stale, "stale")) == WriteResult::stale);
    CHECK(write_status(client.renew(stale, 60s)) == WriteResult::stale);
    CHECK(write_status(client.put_chunk(stale, 0, "stale")) == WriteResult::stale);

    const auto record = require_record(client.lookup(make_id(1)));
    CHECK(record.state == State::in_flight);
    CHECK(record.attempt == 2);
    CHECK(write_status(client.complete(make_completion(make_token(key.second, 2), "second"))) == WriteResult::applied);
    CHECK(write_status(client.complete(make_completion(stale, "stale"))) == WriteResult::stale);
    CHECK(require_record(client.lookup(make_id(1))).response->body == "second");
}

TEST_CASE("a write with the right owner but the wrong attempt number is rejected as stale") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    CHECK(write_status(client.complete(make_completion(make_token(claim, 2), "x"))) == WriteResult::stale);
    CHECK(write_status(client.release(make_token(claim, 2))) == WriteResult::stale);
    CHECK(require_record(client.lookup(claim.id)).state == State::in_flight);
}

TEST_CASE("the owner cannot modify a completed record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);

    CHECK(write_status(client.release(make_token(claim))) == WriteResult::stale);
    CHECK(write_status(client.mark_unknown(make_token(claim), "late")) == WriteResult::stale);
    CHECK(write_status(client.renew(make_token(claim), 60s)) == WriteResult::stale);
    CHECK(write_status(client.put_chunk(make_token(claim), 0, "late")) == WriteResult::stale);

    CHECK(require_record(client.lookup(claim.id)).response->body == "done");
}

TEST_CASE("a record can be completed as not replayable without a response") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    store::Complete complete;
    complete.token = make_token(claim);
    complete.state = State::not_replayable;
    complete.cause = make_cause("larger than record.body_limit");
    CHECK(write_status(client.complete(complete)) == WriteResult::applied);
    CHECK(write_status(client.complete(complete)) == WriteResult::applied);

    const auto record = require_record(client.lookup(claim.id));
    CHECK(record.state == State::not_replayable);
    CHECK(record.cause == make_cause("larger than record.body_limit"));
    CHECK(record.completed_ms);
    CHECK(record.response == nullptr);
}

TEST_CASE("a released key can be claimed by a different request") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));

    CHECK(write_status(client.release(make_token(claim))) == WriteResult::applied);
    CHECK(is_absent(client.lookup(claim.id)));
    CHECK(write_status(client.release(make_token(claim))) == WriteResult::applied);

    const auto other = make_claim(make_id(1), "another request");
    const auto claimed = require_claimed(client.claim(other));
    CHECK(claimed.attempt == 1);
    CHECK_FALSE(claimed.after_expiry);
    CHECK(write_status(client.release(make_token(claim))) == WriteResult::stale);
    CHECK(require_record(client.lookup(claim.id)).state == State::in_flight);
}

TEST_CASE("a record with an unknown outcome can be released by its owner") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.mark_unknown(make_token(claim), "timeout")) == WriteResult::applied);
    CHECK(write_status(client.release(make_token(claim))) == WriteResult::applied);
    CHECK(is_absent(client.lookup(claim.id)));
}

TEST_CASE("mark_unknown takes effect immediately and stores the cause") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    CHECK(write_status(client.mark_unknown(make_token(claim), "reset after 312 bytes")) == WriteResult::applied);
    CHECK(write_status(client.mark_unknown(make_token(claim), "reset after 312 bytes")) == WriteResult::applied);
    const auto record = require_record(client.lookup(claim.id));
    CHECK(record.state == State::unknown);
    CHECK(record.cause == make_cause("reset after 312 bytes"));
    CHECK(write_status(client.renew(make_token(claim), 60s)) == WriteResult::stale);
}

TEST_CASE("a renewed lease keeps the attempt in flight") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    sut->advance(40s);
    CHECK(write_status(client.renew(make_token(claim), 60s)) == WriteResult::applied);
    sut->advance(40s);
    CHECK(require_record(client.lookup(claim.id)).state == State::in_flight);
    sut->advance(20s);
    CHECK(require_record(client.lookup(claim.id)).state == State::unknown);
    CHECK(write_status(client.renew(make_token(claim), 60s)) == WriteResult::applied);
    CHECK(require_record(client.lookup(claim.id)).state == State::in_flight);
}

TEST_CASE("a fencing token with attempt number 0 matches any attempt of the same owner") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const TakenOverKey key(*sut, client);
    const auto old_token = make_token(key.first, 0);
    const auto current_token = make_token(key.second, 0);

    CHECK(write_status(client.release(old_token)) == WriteResult::stale);
    CHECK(write_status(client.mark_unknown(old_token, "stale")) == WriteResult::stale);
    CHECK(require_record(client.lookup(make_id(1))).state == State::in_flight);

    CHECK(write_status(client.mark_unknown(current_token, "abandoned")) == WriteResult::applied);
    CHECK(write_status(client.mark_unknown(current_token, "abandoned")) == WriteResult::applied);
    CHECK(require_record(client.lookup(make_id(1))).cause == make_cause("abandoned"));
    CHECK(write_status(client.mark_unknown(old_token, "stale")) == WriteResult::stale);
    CHECK(write_status(client.release(old_token)) == WriteResult::stale);

    CHECK(write_status(client.release(current_token)) == WriteResult::applied);
    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK(write_status(client.release(current_token)) == WriteResult::applied);
}

TEST_CASE("every write to a missing record is rejected as stale, except releasing it") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto token = make_token(make_claim(make_id(1)));
    CHECK(write_status(client.complete(make_completion(token, "x"))) == WriteResult::stale);
    CHECK(write_status(client.mark_unknown(token, "x")) == WriteResult::stale);
    CHECK(write_status(client.renew(token, 60s)) == WriteResult::stale);
    CHECK(write_status(client.put_chunk(token, 0, "x")) == WriteResult::stale);
    CHECK(write_status(client.release(token)) == WriteResult::applied);
}

}  // namespace
}  // namespace oncegate::test::conformance_write_test
