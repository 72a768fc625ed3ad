// Checks the writes that an upstream can make, checkpoints and responses, on every store. Both are accepted only for
// the attempt that still owns the key.
#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_upstream_test {
namespace {

using core::State;
using store::GetCheckpoint;
using store::PutCheckpoint;
using store::WriteResult;
using namespace std::chrono_literals;

constexpr const char* charge_state = R"({"charge": "ch_1", "amount": 12345678901234567890, "text": "caf\u00e9"})";

/// Claims a key and stores the resulting fencing token, including the record's creation time.
struct Attempt {
    Attempt(Client& client, const store::Claim& claim) {
        const auto claimed = require_claimed(client.claim(claim));
        token = make_token(claim, claimed.attempt);
        token.created_ms = claimed.created_ms;
    }
    store::FencingToken token;
};

Attempt take_over(Client& client) {
    auto claim = make_claim(make_id(1));
    claim.take_over_unknown = true;
    return Attempt(client, claim);
}

WriteResult put_checkpoint(Client& client, const store::FencingToken& token, const std::string& name,
                           const std::string& state = "null") {
    return client.execute(PutCheckpoint{token, {name, state}});
}

/// Returns the name of the latest checkpoint, or an empty string if there is none.
std::string checkpoint_name(Client& client, const store::FencingToken& token) {
    const auto found = client.execute(GetCheckpoint{token.id, token.created_ms});
    return found ? found->name : "";
}

store::Complete upstream_completion(const store::FencingToken& token, std::string body) {
    auto complete = make_completion(token, std::move(body));
    complete.by = store::Complete::By::upstream;
    complete.reason = "any wording";
    return complete;
}

TEST_CASE("the latest checkpoint is available to the next attempt") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, make_claim(make_id(1)));
    CHECK(checkpoint_name(client, first.token).empty());
    CHECK(put_checkpoint(client, first.token, "RIDE_CREATED") == WriteResult::applied);
    CHECK(put_checkpoint(client, first.token, "CHARGE_CREATED", charge_state) == WriteResult::applied);
    REQUIRE(write_status(client.mark_unknown(first.token, "reset")) == WriteResult::applied);
    const auto second = take_over(client);
    REQUIRE(second.token.attempt == 2);

    const auto found = client.execute(GetCheckpoint{make_id(1), second.token.created_ms});
    REQUIRE(found);
    CHECK(found->name == "CHARGE_CREATED");
    CHECK(boost::json::parse(found->state) == boost::json::parse(charge_state));
    CHECK(put_checkpoint(client, second.token, "RECEIPT_SENT") == WriteResult::applied);
    CHECK(checkpoint_name(client, second.token) == "RECEIPT_SENT");
}

TEST_CASE("only the owner of an unfinished attempt can write a checkpoint") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, make_claim(make_id(1)));
    CHECK(put_checkpoint(client, first.token, "STARTED") == WriteResult::applied);
    auto wrong_owner = first.token;
    wrong_owner.owner = new_owner();
    CHECK(put_checkpoint(client, wrong_owner, "GUESSED") == WriteResult::stale);
    SECTION("the owner of an unknown record can still write") {
        REQUIRE(write_status(client.mark_unknown(first.token, "timeout")) == WriteResult::applied);
        CHECK(put_checkpoint(client, first.token, "LATE") == WriteResult::applied);
        CHECK(checkpoint_name(client, first.token) == "LATE");
        return;
    }
    SECTION("taken over") {
        sut->advance(61s);
        take_over(client);
    }
    SECTION("completed") {
        REQUIRE(write_status(client.complete(make_completion(first.token, "done"))) == WriteResult::applied);
    }
    CHECK(put_checkpoint(client, first.token, "STALE") == WriteResult::stale);
    CHECK(checkpoint_name(client, first.token) == "STARTED");
}

TEST_CASE("a reused key does not inherit the old checkpoint") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, make_claim(make_id(1)));
    REQUIRE(put_checkpoint(client, first.token, "STARTED") == WriteResult::applied);
    SECTION("released") { REQUIRE(write_status(client.release(first.token)) == WriteResult::applied); }
    SECTION("expired") {}
    SECTION("deleted") {
        REQUIRE(write_status(client.mark_unknown(first.token, "reset")) == WriteResult::applied);
        REQUIRE(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
        CHECK(checkpoint_name(client, first.token).empty());
    }
    sut->advance(25h);
    const Attempt next(client, make_claim(make_id(1)));
    CHECK(checkpoint_name(client, next.token).empty());
}

TEST_CASE("a checkpoint is retained as long as its record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 3h;
    const Attempt first(client, claim);
    REQUIRE(put_checkpoint(client, first.token, "CHARGE_CREATED") == WriteResult::applied);
    REQUIRE(write_status(client.mark_unknown(first.token, "reset")) == WriteResult::applied);
    sut->advance(2h);
    const auto second = take_over(client);
    REQUIRE(write_status(client.mark_unknown(second.token, "reset again")) == WriteResult::applied);
    sut->advance(2h);
    reap_all(client);
    const auto third = take_over(client);
    REQUIRE(third.token.attempt == 3);
    CHECK(checkpoint_name(client, third.token) == "CHARGE_CREATED");
}

TEST_CASE("a response committed by the upstream takes precedence over the proxy's writes") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt attempt(client, make_claim(make_id(1)));
    if (GENERATE(false, true))
        REQUIRE(write_status(client.mark_unknown(attempt.token, "reset")) == WriteResult::applied);
    CHECK(write_status(client.complete(upstream_completion(attempt.token, "committed"))) == WriteResult::applied);

    CHECK(write_status(client.complete(make_completion(attempt.token, "seen by the proxy"))) == WriteResult::committed);
    CHECK(write_status(client.mark_unknown(attempt.token, "connection closed")) == WriteResult::committed);
    CHECK(write_status(client.release(attempt.token)) == WriteResult::committed);
    auto any_attempt = attempt.token;
    any_attempt.attempt = 0;
    CHECK(write_status(client.release(any_attempt)) == WriteResult::committed);
    CHECK(write_status(client.renew(attempt.token, 60s)) == WriteResult::stale);

    const auto record = require_existing(client.claim(make_claim(make_id(1))));
    CHECK(record.state == State::completed);
    CHECK(record.reason == "any wording");
    CHECK(record.upstream_committed);
    CHECK(record.response->body == "committed");
}

TEST_CASE("the upstream cannot commit a response for a completed or superseded attempt") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, make_claim(make_id(1)));
    std::string expected_body = "first";
    SECTION("already committed by the upstream") {
        REQUIRE(write_status(client.complete(upstream_completion(first.token, expected_body))) == WriteResult::applied);
    }
    SECTION("already completed by the proxy") {
        REQUIRE(write_status(client.complete(make_completion(first.token, expected_body))) == WriteResult::applied);
    }
    SECTION("taken over") {
        sut->advance(61s);
        expected_body = "second";
        REQUIRE(write_status(client.complete(upstream_completion(take_over(client).token, expected_body))) ==
                WriteResult::applied);
        CHECK(write_status(client.complete(make_completion(first.token, "late"))) == WriteResult::stale);
        CHECK(write_status(client.release(first.token)) == WriteResult::stale);
    }
    CHECK(write_status(client.complete(upstream_completion(first.token, "again"))) == WriteResult::stale);
    CHECK(require_record(client.lookup(make_id(1))).response->body == expected_body);
}

}  // namespace
}  // namespace oncegate::test::conformance_upstream_test
