// What an upstream says of its own attempt, on every store alike: how far it has come, and that it has recorded the
// answer itself. Both are for the attempt that still holds the key, and for no other.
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

constexpr const char* charged = R"({"charge": "ch_1", "amount": 12345678901234567890, "text": "caf\u00e9"})";

/// A claim that was granted, and the life of the key that it began or went on with.
struct Attempt {
    Attempt(Client& client, const store::Claim& claim) {
        const auto got = claimed(client.claim(claim));
        token = hold_of(claim, got.attempt);
        token.created_ms = got.created_ms;
    }
    store::FencingToken token;
};

Attempt taken_over(Client& client) {
    auto claim = claim_of(id_of(1));
    claim.take_over_unknown = true;
    return Attempt(client, claim);
}

WriteResult put(Client& client, const store::FencingToken& token, const std::string& name,
                const std::string& state = "null") {
    return client.ask(PutCheckpoint{token, {name, state}});
}

/// The name of the last checkpoint; empty when there is none.
std::string point_of(Client& client, const store::FencingToken& token) {
    const auto found = client.ask(GetCheckpoint{token.id, token.created_ms});
    return found ? found->name : "";
}

store::Complete committed(const store::FencingToken& token, std::string body) {
    auto complete = completion_of(token, std::move(body));
    complete.by = store::Complete::By::upstream;
    return complete;
}

TEST_CASE("the last checkpoint of a key is there for its next attempt", "[R63]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    CHECK(point_of(client, first.token).empty());
    CHECK(put(client, first.token, "RIDE_CREATED") == WriteResult::applied);
    CHECK(put(client, first.token, "CHARGE_CREATED", charged) == WriteResult::applied);
    REQUIRE(changed(client.mark_unknown(first.token, "reset")) == WriteResult::applied);
    const auto second = taken_over(client);
    REQUIRE(second.token.attempt == 2);

    const auto found = client.ask(GetCheckpoint{id_of(1), second.token.created_ms});
    REQUIRE(found);
    CHECK(found->name == "CHARGE_CREATED");
    CHECK(boost::json::parse(found->state) == boost::json::parse(charged));
    CHECK(put(client, second.token, "RECEIPT_SENT") == WriteResult::applied);
    CHECK(point_of(client, second.token) == "RECEIPT_SENT");
}

TEST_CASE("whoever has no say any more leaves no checkpoint", "[R68]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    CHECK(put(client, first.token, "STARTED") == WriteResult::applied);
    auto stranger = first.token;
    stranger.owner = new_owner();
    CHECK(put(client, stranger, "GUESSED") == WriteResult::stale);
    SECTION("unknown, it still has one") {
        REQUIRE(changed(client.mark_unknown(first.token, "timeout")) == WriteResult::applied);
        CHECK(put(client, first.token, "LATE") == WriteResult::applied);
        CHECK(point_of(client, first.token) == "LATE");
        return;
    }
    SECTION("taken over") {
        sut->advance(61s);
        taken_over(client);
    }
    SECTION("completed") {
        REQUIRE(changed(client.complete(completion_of(first.token, "done"))) == WriteResult::applied);
    }
    CHECK(put(client, first.token, "STALE") == WriteResult::stale);
    CHECK(point_of(client, first.token) == "STARTED");
}

TEST_CASE("a checkpoint is of one life of its key", "[R92][R106]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    REQUIRE(put(client, first.token, "STARTED") == WriteResult::applied);
    SECTION("released") { REQUIRE(changed(client.release(first.token)) == WriteResult::applied); }
    SECTION("expired") {}
    SECTION("taken away") {
        REQUIRE(changed(client.mark_unknown(first.token, "reset")) == WriteResult::applied);
        REQUIRE(changed(client.delete_record(id_of(1))) == WriteResult::applied);
        CHECK(point_of(client, first.token).empty());
    }
    sut->advance(25h);
    const Attempt next(client, claim_of(id_of(1)));
    CHECK(point_of(client, next.token).empty());
}

TEST_CASE("a checkpoint lives as long as its record", "[R63][R107]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = claim_of(id_of(1));
    claim.ttl = 3h;
    const Attempt first(client, claim);
    REQUIRE(put(client, first.token, "CHARGE_CREATED") == WriteResult::applied);
    REQUIRE(changed(client.mark_unknown(first.token, "reset")) == WriteResult::applied);
    sut->advance(2h);
    const auto second = taken_over(client);
    REQUIRE(changed(client.mark_unknown(second.token, "reset again")) == WriteResult::applied);
    sut->advance(2h);
    gone_in_the_end(client);
    const auto third = taken_over(client);
    REQUIRE(third.token.attempt == 3);
    CHECK(point_of(client, third.token) == "CHARGE_CREATED");
}

TEST_CASE("an answer that the upstream recorded itself stands", "[R68]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt only(client, claim_of(id_of(1)));
    if (GENERATE(false, true)) REQUIRE(changed(client.mark_unknown(only.token, "reset")) == WriteResult::applied);
    CHECK(changed(client.complete(committed(only.token, "committed"))) == WriteResult::applied);

    CHECK(changed(client.complete(completion_of(only.token, "seen by the proxy"))) == WriteResult::committed);
    CHECK(changed(client.mark_unknown(only.token, "broken off")) == WriteResult::committed);
    CHECK(changed(client.release(only.token)) == WriteResult::committed);
    auto whichever = only.token;
    whichever.attempt = 0;
    CHECK(changed(client.release(whichever)) == WriteResult::committed);
    CHECK(changed(client.renew(only.token, 60s)) == WriteResult::stale);

    const auto record = standing(client.claim(claim_of(id_of(1))));
    CHECK(record.state == State::completed);
    CHECK(record.reason == "committed by the upstream");
    CHECK(record.upstream_committed);
    CHECK(record.response->body == "committed");
}

TEST_CASE("an upstream records the answer of an attempt once and only while it has a say", "[R68]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    std::string stands = "first";
    SECTION("twice") { REQUIRE(changed(client.complete(committed(first.token, stands))) == WriteResult::applied); }
    SECTION("behind the proxy") {
        REQUIRE(changed(client.complete(completion_of(first.token, stands))) == WriteResult::applied);
    }
    SECTION("after it was taken over") {
        sut->advance(61s);
        stands = "second";
        REQUIRE(changed(client.complete(committed(taken_over(client).token, stands))) == WriteResult::applied);
        CHECK(changed(client.complete(completion_of(first.token, "late"))) == WriteResult::stale);
        CHECK(changed(client.release(first.token)) == WriteResult::stale);
    }
    CHECK(changed(client.complete(committed(first.token, "again"))) == WriteResult::stale);
    CHECK(found(client.lookup(id_of(1))).response->body == stands);
}

}  // namespace
}  // namespace oncegate::test::conformance_upstream_test
