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
        hold = hold_of(claim, got.attempt);
        hold.created_ms = got.created_ms;
    }
    store::FencingToken hold;
};

Attempt taken_over(Client& client) {
    auto claim = claim_of(id_of(1));
    claim.take_over_unknown = true;
    return Attempt(client, claim);
}

WriteResult put(Client& client, const store::FencingToken& hold, const std::string& name,
                const std::string& state = "null") {
    return client.ask(PutCheckpoint{hold, {name, state}});
}

/// The name of the last checkpoint; empty when there is none.
std::string point_of(Client& client, const store::FencingToken& hold) {
    const auto found = client.ask(GetCheckpoint{hold.id, hold.created_ms});
    return found ? found->name : "";
}

store::Complete committed(const store::FencingToken& hold, std::string body) {
    auto complete = completion_of(hold, std::move(body));
    complete.by = store::Complete::By::upstream;
    return complete;
}

TEST_CASE("the last checkpoint of a key is there for its next attempt", "[R63]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    CHECK(point_of(client, first.hold).empty());
    CHECK(put(client, first.hold, "RIDE_CREATED") == WriteResult::applied);
    CHECK(put(client, first.hold, "CHARGE_CREATED", charged) == WriteResult::applied);
    REQUIRE(changed(client.mark_unknown(first.hold, "reset")) == WriteResult::applied);
    const auto second = taken_over(client);
    REQUIRE(second.hold.attempt == 2);

    const auto found = client.ask(GetCheckpoint{id_of(1), second.hold.created_ms});
    REQUIRE(found);
    CHECK(found->name == "CHARGE_CREATED");
    CHECK(boost::json::parse(found->state) == boost::json::parse(charged));
    CHECK(put(client, second.hold, "RECEIPT_SENT") == WriteResult::applied);
    CHECK(point_of(client, second.hold) == "RECEIPT_SENT");
}

TEST_CASE("whoever has no say any more leaves no checkpoint", "[R68]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    CHECK(put(client, first.hold, "STARTED") == WriteResult::applied);
    auto stranger = first.hold;
    stranger.owner = new_owner();
    CHECK(put(client, stranger, "GUESSED") == WriteResult::stale);
    SECTION("unknown, it still has one") {
        REQUIRE(changed(client.mark_unknown(first.hold, "timeout")) == WriteResult::applied);
        CHECK(put(client, first.hold, "LATE") == WriteResult::applied);
        CHECK(point_of(client, first.hold) == "LATE");
        return;
    }
    SECTION("taken over") {
        sut->advance(61s);
        taken_over(client);
    }
    SECTION("completed") {
        REQUIRE(changed(client.complete(completion_of(first.hold, "done"))) == WriteResult::applied);
    }
    CHECK(put(client, first.hold, "STALE") == WriteResult::stale);
    CHECK(point_of(client, first.hold) == "STARTED");
}

TEST_CASE("a checkpoint is of one life of its key", "[R92][R106]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    REQUIRE(put(client, first.hold, "STARTED") == WriteResult::applied);
    SECTION("released") { REQUIRE(changed(client.release(first.hold)) == WriteResult::applied); }
    SECTION("expired") {}
    SECTION("taken away") {
        REQUIRE(changed(client.mark_unknown(first.hold, "reset")) == WriteResult::applied);
        REQUIRE(changed(client.delete_record(id_of(1))) == WriteResult::applied);
        CHECK(point_of(client, first.hold).empty());
    }
    sut->advance(25h);
    const Attempt next(client, claim_of(id_of(1)));
    CHECK(point_of(client, next.hold).empty());
}

TEST_CASE("a checkpoint lives as long as its record", "[R63][R107]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = claim_of(id_of(1));
    claim.ttl = 3h;
    const Attempt first(client, claim);
    REQUIRE(put(client, first.hold, "CHARGE_CREATED") == WriteResult::applied);
    REQUIRE(changed(client.mark_unknown(first.hold, "reset")) == WriteResult::applied);
    sut->advance(2h);
    const auto second = taken_over(client);
    REQUIRE(changed(client.mark_unknown(second.hold, "reset again")) == WriteResult::applied);
    sut->advance(2h);
    gone_in_the_end(client);
    const auto third = taken_over(client);
    REQUIRE(third.hold.attempt == 3);
    CHECK(point_of(client, third.hold) == "CHARGE_CREATED");
}

TEST_CASE("an answer that the upstream recorded itself stands", "[R68]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt only(client, claim_of(id_of(1)));
    if (GENERATE(false, true)) REQUIRE(changed(client.mark_unknown(only.hold, "reset")) == WriteResult::applied);
    CHECK(changed(client.complete(committed(only.hold, "committed"))) == WriteResult::applied);

    CHECK(changed(client.complete(completion_of(only.hold, "seen by the proxy"))) == WriteResult::committed);
    CHECK(changed(client.mark_unknown(only.hold, "broken off")) == WriteResult::committed);
    CHECK(changed(client.release(only.hold)) == WriteResult::committed);
    auto whichever = only.hold;
    whichever.attempt = 0;
    CHECK(changed(client.release(whichever)) == WriteResult::committed);
    CHECK(changed(client.renew(only.hold, 60s)) == WriteResult::stale);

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
    SECTION("twice") { REQUIRE(changed(client.complete(committed(first.hold, stands))) == WriteResult::applied); }
    SECTION("behind the proxy") {
        REQUIRE(changed(client.complete(completion_of(first.hold, stands))) == WriteResult::applied);
    }
    SECTION("after it was taken over") {
        sut->advance(61s);
        stands = "second";
        REQUIRE(changed(client.complete(committed(taken_over(client).hold, stands))) == WriteResult::applied);
        CHECK(changed(client.complete(completion_of(first.hold, "late"))) == WriteResult::stale);
        CHECK(changed(client.release(first.hold)) == WriteResult::stale);
    }
    CHECK(changed(client.complete(committed(first.hold, "again"))) == WriteResult::stale);
    CHECK(found(client.lookup(id_of(1))).response->body == stands);
}

}  // namespace
}  // namespace oncegate::test::conformance_upstream_test
