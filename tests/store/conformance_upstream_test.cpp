// What an upstream says of its own attempt, on every store alike: how far it has come, and that it has recorded the
// answer itself. Both are for the attempt that still holds the key, and for no other.
#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_upstream_test {
namespace {

using core::State;
using store::Change;
using store::GetCheckpoint;
using store::PutCheckpoint;
using namespace std::chrono_literals;

constexpr const char* charged = R"({"charge": "ch_1", "amount": 12345678901234567890, "text": "caf\u00e9"})";

/// A claim that was granted, and the life of the key that it began or went on with.
struct Attempt {
    Attempt(Client& client, const store::Claim& claim) {
        const auto got = claimed(client.claim(claim));
        hold = hold_of(claim, got.attempt);
        hold.created_ms = got.created_ms;
    }
    store::Hold hold;
};

Attempt taken_over(Client& client) {
    auto claim = claim_of(id_of(1));
    claim.take_over_unknown = true;
    return Attempt(client, claim);
}

Change put(Client& client, const store::Hold& hold, const std::string& name, const std::string& state = "null") {
    return client.ask(PutCheckpoint{hold, {name, state}});
}

/// The name of the last checkpoint; empty when there is none.
std::string point_of(Client& client, const store::Hold& hold) {
    const auto found = client.ask(GetCheckpoint{hold.id, hold.created_ms});
    return found ? found->name : "";
}

store::Complete committed(const store::Hold& hold, std::string body) {
    auto complete = completion_of(hold, std::move(body));
    complete.by = store::Complete::By::upstream;
    return complete;
}

TEST_CASE("the last checkpoint of a key is there for its next attempt", "[R63]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    CHECK(point_of(client, first.hold).empty());
    CHECK(put(client, first.hold, "RIDE_CREATED") == Change::applied);
    CHECK(put(client, first.hold, "CHARGE_CREATED", charged) == Change::applied);
    REQUIRE(changed(client.mark_unknown(first.hold, "reset")) == Change::applied);
    const auto second = taken_over(client);
    REQUIRE(second.hold.attempt == 2);

    const auto found = client.ask(GetCheckpoint{id_of(1), second.hold.created_ms});
    REQUIRE(found);
    CHECK(found->name == "CHARGE_CREATED");
    CHECK(boost::json::parse(found->state) == boost::json::parse(charged));
    CHECK(put(client, second.hold, "RECEIPT_SENT") == Change::applied);
    CHECK(point_of(client, second.hold) == "RECEIPT_SENT");
}

TEST_CASE("whoever has no say any more leaves no checkpoint", "[R68]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    CHECK(put(client, first.hold, "STARTED") == Change::applied);
    auto stranger = first.hold;
    stranger.owner = new_owner();
    CHECK(put(client, stranger, "GUESSED") == Change::stale);
    SECTION("unknown, it still has one") {
        REQUIRE(changed(client.mark_unknown(first.hold, "timeout")) == Change::applied);
        CHECK(put(client, first.hold, "LATE") == Change::applied);
        CHECK(point_of(client, first.hold) == "LATE");
        return;
    }
    SECTION("taken over") {
        sut->advance(61s);
        taken_over(client);
    }
    SECTION("completed") { REQUIRE(changed(client.complete(completion_of(first.hold, "done"))) == Change::applied); }
    CHECK(put(client, first.hold, "STALE") == Change::stale);
    CHECK(point_of(client, first.hold) == "STARTED");
}

TEST_CASE("a checkpoint is of one life of its key", "[R92][R106]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    REQUIRE(put(client, first.hold, "STARTED") == Change::applied);
    SECTION("released") { REQUIRE(changed(client.release(first.hold)) == Change::applied); }
    SECTION("expired") {}
    SECTION("taken away") {
        REQUIRE(changed(client.mark_unknown(first.hold, "reset")) == Change::applied);
        REQUIRE(changed(client.withdraw(id_of(1))) == Change::applied);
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
    REQUIRE(put(client, first.hold, "CHARGE_CREATED") == Change::applied);
    REQUIRE(changed(client.mark_unknown(first.hold, "reset")) == Change::applied);
    sut->advance(2h);
    const auto second = taken_over(client);
    REQUIRE(changed(client.mark_unknown(second.hold, "reset again")) == Change::applied);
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
    if (GENERATE(false, true)) REQUIRE(changed(client.mark_unknown(only.hold, "reset")) == Change::applied);
    CHECK(changed(client.complete(committed(only.hold, "committed"))) == Change::applied);

    CHECK(changed(client.complete(completion_of(only.hold, "seen by the proxy"))) == Change::committed);
    CHECK(changed(client.mark_unknown(only.hold, "broken off")) == Change::committed);
    CHECK(changed(client.release(only.hold)) == Change::committed);
    auto whichever = only.hold;
    whichever.attempt = 0;
    CHECK(changed(client.release(whichever)) == Change::committed);
    CHECK(changed(client.renew(only.hold, 60s)) == Change::stale);

    const auto record = standing(client.claim(claim_of(id_of(1))));
    CHECK(record.state == State::completed);
    CHECK(record.reason == core::committed_by_upstream);
    CHECK(record.response->body == "committed");
}

TEST_CASE("an upstream records the answer of an attempt once and only while it has a say", "[R68]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const Attempt first(client, claim_of(id_of(1)));
    std::string stands = "first";
    SECTION("twice") { REQUIRE(changed(client.complete(committed(first.hold, stands))) == Change::applied); }
    SECTION("behind the proxy") {
        REQUIRE(changed(client.complete(completion_of(first.hold, stands))) == Change::applied);
    }
    SECTION("after it was taken over") {
        sut->advance(61s);
        stands = "second";
        REQUIRE(changed(client.complete(committed(taken_over(client).hold, stands))) == Change::applied);
        CHECK(changed(client.complete(completion_of(first.hold, "late"))) == Change::stale);
        CHECK(changed(client.release(first.hold)) == Change::stale);
    }
    CHECK(changed(client.complete(committed(first.hold, "again"))) == Change::stale);
    CHECK(found(client.lookup(id_of(1))).response->body == stands);
}

}  // namespace
}  // namespace oncegate::test::conformance_upstream_test
