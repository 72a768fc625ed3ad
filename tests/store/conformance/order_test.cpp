// Whose turn an entity's messages are at, on every store alike: one delivery at a time, and none that is older than
// what was delivered last.
#include <atomic>
#include <thread>

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_order_test {
namespace {

using core::State;
using store::AdvanceSequence;
using store::LockEntity;
using store::WriteResult;
using LockStatus = store::LockEntity::Status;
using namespace std::chrono_literals;

const auto entity = id_of(1'000'000);

/// A record in flight, which asks for turns.
class Message {
 public:
    Message(Client& client, std::uint32_t number, std::string sequence)
        : claim(claim_of(id_of(number))), client_(client), sequence_(std::move(sequence)) {
        claimed(client.claim(claim));
    }

    LockStatus lock_entity(const store::RecordId& of = entity) {
        return client_.ask(LockEntity{of, sequence_, claim.id, 24h});
    }
    void advance_sequence(store::milliseconds remember = 24h) {
        CHECK(client_.ask(AdvanceSequence{entity, sequence_, remember}) == WriteResult::applied);
    }
    void complete() {
        REQUIRE(changed(client_.complete(completion_of(hold_of(claim), "done"))) == WriteResult::applied);
    }

    store::Claim claim;

 private:
    Client& client_;
    std::string sequence_;
};

TEST_CASE("one message of an entity is delivered at a time") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message first(client, 1, "1");
    Message second(client, 2, "2");
    CHECK(first.lock_entity() == LockStatus::taken);
    CHECK(second.lock_entity() == LockStatus::busy);
    CHECK(first.lock_entity() == LockStatus::taken);  // its own still
    CHECK(second.lock_entity(id_of(1'000'001)) == LockStatus::taken);

    SECTION("until it is completed") { first.complete(); }
    SECTION("until it is released") { REQUIRE(changed(client.release(hold_of(first.claim))) == WriteResult::applied); }
    SECTION("until its outcome is unknown") {
        REQUIRE(changed(client.mark_unknown(hold_of(first.claim), "reset")) == WriteResult::applied);
    }
    SECTION("until its lease has passed") {
        REQUIRE(changed(client.renew(hold_of(second.claim), 1h)) == WriteResult::applied);
        sut->advance(61s);
    }
    CHECK(second.lock_entity() == LockStatus::taken);
    CHECK(first.lock_entity() == LockStatus::busy);
}

TEST_CASE("a turn is held for as long as its lease is renewed") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message first(client, 1, "1");
    Message second(client, 2, "2");
    CHECK(client.ask(LockEntity{entity, "1", first.claim.id, 1min}) == LockStatus::taken);
    REQUIRE(changed(client.renew(hold_of(first.claim), 3h)) == WriteResult::applied);
    sut->advance(2h);
    if (GENERATE(false, true)) gone_in_the_end(client);
    CHECK(second.lock_entity() == LockStatus::busy);
}

TEST_CASE("what is older than the message delivered last is overtaken") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message delivered(client, 1, "15");
    REQUIRE(delivered.lock_entity() == LockStatus::taken);
    delivered.advance_sequence();
    const bool is_completed = GENERATE(true, false);
    if (is_completed) delivered.complete();

    CHECK(Message(client, 2, "14").lock_entity() == LockStatus::superseded);
    CHECK(Message(client, 3, "").lock_entity() == LockStatus::superseded);
    CHECK(Message(client, 4, "100").lock_entity() == LockStatus::superseded);  // byte by byte
    CHECK(Message(client, 5, "15").lock_entity() == (is_completed ? LockStatus::taken : LockStatus::busy));
    CHECK(Message(client, 6, "14").lock_entity(id_of(1'000'001)) == LockStatus::taken);
}

TEST_CASE("sequences are any bytes and compared as such") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message high(client, 1, "\xff");
    REQUIRE(high.lock_entity() == LockStatus::taken);
    high.advance_sequence();
    high.complete();
    CHECK(Message(client, 2, "\x7f").lock_entity() == LockStatus::superseded);
    CHECK(Message(client, 3, std::string("\xff\0", 2)).lock_entity() == LockStatus::taken);
}

TEST_CASE("a late word of an older delivery takes nothing back") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message older(client, 1, "1");
    Message newer(client, 2, "3");
    newer.advance_sequence();
    older.advance_sequence();
    CHECK(Message(client, 3, "2").lock_entity() == LockStatus::superseded);
}

TEST_CASE("a crash between a delivery and its record's completion forgets nothing", "[R66]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    {
        Client client(sut->database());
        Message delivered(client, 1, "2");
        REQUIRE(delivered.lock_entity() == LockStatus::taken);
        delivered.advance_sequence();
    }
    sut->advance(61s);
    Client next(sut->database());
    CHECK(found(next.lookup(id_of(1))).state == State::unknown);
    CHECK(Message(next, 2, "1").lock_entity() == LockStatus::superseded);
    auto again = claim_of(id_of(1));
    again.take_over_unknown = true;
    REQUIRE(claimed(next.claim(again)).attempt == 2);
    CHECK(next.ask(LockEntity{entity, "2", id_of(1), 24h}) == LockStatus::taken);
    REQUIRE(changed(next.complete(completion_of(hold_of(again, 2), "done"))) == WriteResult::applied);
    CHECK(Message(next, 3, "3").lock_entity() == LockStatus::taken);
}

TEST_CASE("what was delivered is remembered for its time and then removed", "[R107]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message(client, 1, "2").advance_sequence(24h);
    sut->advance(23h);
    gone_in_the_end(client);
    CHECK(Message(client, 2, "1").lock_entity() == LockStatus::superseded);
    sut->advance(2h);
    if (GENERATE(true, false)) gone_in_the_end(client);
    CHECK(Message(client, 3, "1").lock_entity() == LockStatus::taken);
}

TEST_CASE("of many messages that ask at once for their entity's turn one gets it", "[R56]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    std::atomic<int> taken = 0;
    std::atomic<int> busy = 0;
    {
        std::vector<std::jthread> threads;
        for (std::uint32_t number = 0; number < 4; ++number) {
            threads.emplace_back([&, number] {
                Client client(sut->database());
                for (std::uint32_t each = 0; each < 20; ++each) {
                    auto claim = claim_of(id_of(number * 100 + each));
                    claim.lease = 10min;
                    if (!client.claim(claim)) continue;
                    const auto turn = client.ask(LockEntity{entity, "1", claim.id, 24h});
                    if (turn == LockStatus::taken) ++taken;
                    if (turn == LockStatus::busy) ++busy;
                }
            });
        }
    }
    CHECK(taken == 1);
    CHECK(busy == 79);
}

}  // namespace
}  // namespace oncegate::test::conformance_order_test
