// Checks entity locks on every store: an entity has one delivery at a time, and a message older than the last delivered
// one is superseded.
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

const auto entity = make_id(1'000'000);

/// An in-flight record that can request an entity lock.
class Message {
 public:
    Message(Client& client, std::uint32_t number, std::string sequence)
        : claim(make_claim(make_id(number))), client_(client), sequence_(std::move(sequence)) {
        require_claimed(client.claim(claim));
    }

    LockStatus lock_entity(const store::RecordId& target = entity) {
        return client_.execute(LockEntity{target, sequence_, claim.id, 24h});
    }
    std::string advance_sequence(store::milliseconds retention = 24h) {
        return client_.execute(AdvanceSequence{entity, sequence_, retention}).previous;
    }
    void complete() {
        REQUIRE(write_status(client_.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    }

    store::TryClaim claim;

 private:
    Client& client_;
    std::string sequence_;
};

/// The stored requests of an entity, which are identified by their numbers.
struct EntityQueue {
    using Direction = store::FindAdjacentRequests::Direction;

    store::TryClaim add(std::uint32_t number, std::string sequence, const store::RecordId& target = entity) {
        auto claim = make_claim(make_id(number));
        auto request = std::make_shared<store::StoredRequest>();
        request->entity.assign(target.begin(), target.end());
        request->sequence = std::move(sequence);
        claim.request = request;
        sut.advance(1s);
        require_claimed(client.claim(claim));
        return claim;
    }
    void schedule(std::uint32_t number, store::Schedule next) {
        REQUIRE(client.execute(store::Reschedule{make_id(number), {}, std::move(next)}) == WriteResult::applied);
    }
    void check_found(Direction direction, std::size_t limit, const std::vector<std::uint32_t>& numbers) {
        std::vector<store::RecordId> expected;
        std::ranges::transform(numbers, std::back_inserter(expected), [](auto number) { return make_id(number); });
        std::vector<store::RecordId> found;
        for (const auto& message : client.execute(store::FindAdjacentRequests{entity, "5", direction, limit}))
            found.push_back(message.id);
        CHECK_THAT(found, Catch::Matchers::UnorderedEquals(expected));
    }

    StoreUnderTest& sut;
    Client client{sut.database()};
};

TEST_CASE("the first queued request is found for a sort key and for a limited number of adjacent keys") {
    using enum EntityQueue::Direction;
    const auto sut = make_store(GENERATE(values(every_store)));
    EntityQueue queue{*sut};
    queue.add(1, "5", make_id(1'000'001));
    for (const std::uint32_t key : {7U, 3U, 5U, 4U, 8U, 2U, 6U}) {
        for (const std::uint32_t copy : {0U, 1U, 2U}) queue.add(10 * key + copy, std::to_string(key));
    }
    queue.check_found(earlier, 2, {50, 40, 30});
    queue.check_found(earlier, 16, {50, 40, 30, 20});
    queue.check_found(later, 2, {50, 60, 70});
    queue.check_found(later, 16, {50, 60, 70, 80});

    for (const std::uint32_t number : {40U, 50U, 51U, 60U})
        queue.schedule(number, {std::nullopt, make_cause("rejected")});
    queue.check_found(earlier, 1, {50, 52, 41});
    queue.check_found(later, 1, {52, 61});
}

TEST_CASE("a queued request is found behind any number of dead letters") {
    using enum EntityQueue::Direction;
    const auto sut = make_store(GENERATE(values(every_store)));
    EntityQueue queue{*sut};
    for (std::uint32_t number = 1; number <= 9; ++number) {
        queue.add(number, std::to_string(number));
        if (number != 1 && number != 9) queue.schedule(number, {std::nullopt, make_cause("rejected")});
    }
    queue.check_found(earlier, 1, {5, 1});
    queue.check_found(later, 1, {9});
}

TEST_CASE("a search can omit the earlier requests with its own sort key") {
    const auto sut = make_store(GENERATE(values(every_store)));
    EntityQueue queue{*sut};
    const auto find_after = [&](std::uint32_t number) {
        const auto created_ms = queue.client.execute(store::FindRequest{make_id(number)}).value().created_ms;
        return queue.client.execute(
            store::FindAdjacentRequests{entity, "5", EntityQueue::Direction::later, 1, created_ms});
    };
    queue.add(1, "6");
    queue.add(2, "5");
    queue.add(3, "5");
    CHECK(find_after(2).size() == 2);
    CHECK(find_after(3).size() == 1);
    CHECK(find_after(3).at(0).id == make_id(1));
}

TEST_CASE("a redelivery can replace the sort key of a request") {
    const auto sut = make_store(GENERATE(values(every_store)));
    EntityQueue queue{*sut};
    queue.add(1, "5");
    store::Reschedule redelivery{make_id(1), {}, {0ms, make_cause("redelivered")}};
    if (GENERATE(false, true)) redelivery.sequence = std::string("\0a", 2);
    REQUIRE(queue.client.execute(redelivery) == WriteResult::applied);
    const auto status = queue.client.execute(store::FindRequest{make_id(1)}).value();
    CHECK(status.entity == entity);
    CHECK(status.sequence == redelivery.sequence.value_or("5"));
}

TEST_CASE("an entity keeps its sequence value while it has a stored request") {
    const auto sut = make_store(GENERATE(values(every_store)));
    EntityQueue queue{*sut};
    // These entities share the start of the short ID with `entity`, and sort before and after it.
    std::vector<store::RecordId> entities{entity, entity, entity, entity, make_id(1'000'001)};
    entities[1][3] = 0;
    entities[2][3] = 0xFF;
    for (std::uint8_t index = 1; index <= 3; ++index) entities[index][10] += index;
    for (const auto& each : entities) queue.client.execute(AdvanceSequence{each, "9", 1h});
    for (const std::uint32_t index : {0U, 1U, 2U}) {
        queue.add(index, "5", entities[index]);
        queue.schedule(index, {std::nullopt, make_cause("rejected")});
    }
    const auto remembered = [&] {
        reap_all(queue.client);
        std::string flags;
        for (const auto& each : entities) flags += queue.client.execute(store::ReadSequence{each}).value_or("-");
        return flags;
    };
    sut->advance(29 * 24h);
    CHECK(queue.client.execute(store::ReadSequence{entity}) == "9");
    CHECK(remembered() == "999--");
    REQUIRE(queue.client.execute(store::Delete{make_id(1)}) == WriteResult::applied);
    sut->advance(2h);
    CHECK(remembered() == "9-9--");
}

TEST_CASE("an adjacent request is described until it is delivered") {
    const auto sut = make_store(GENERATE(values(every_store)));
    EntityQueue queue{*sut};
    const auto claim = queue.add(1, "4");
    queue.schedule(1, {1h, {core::Cause::Kind::status, 500}});
    const auto status = queue.client.execute(store::FindRequest{claim.id}).value();
    const auto found = queue.client.execute(store::FindAdjacentRequests{entity, "5"}).at(0);
    CHECK(found.sequence == "4");
    CHECK(found.created_ms == status.created_ms);
    CHECK(found.due_ms == status.due_ms);
    CHECK(found.cause == core::Cause::Kind::status);
    CHECK_FALSE(found.is_dead_letter);
    REQUIRE(write_status(queue.client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    queue.check_found(EntityQueue::Direction::earlier, 1, {});
}

TEST_CASE("only one message at a time holds the ordering lock of an entity") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message first(client, 1, "1");
    Message second(client, 2, "2");
    CHECK(first.lock_entity() == LockStatus::acquired);
    CHECK(second.lock_entity() == LockStatus::busy);
    CHECK(first.lock_entity() == LockStatus::acquired);  // the holder can acquire the lock again
    CHECK(second.lock_entity(make_id(1'000'001)) == LockStatus::acquired);

    SECTION("the holder is completed") { first.complete(); }
    SECTION("the holder is released") {
        REQUIRE(write_status(client.release(make_token(first.claim))) == WriteResult::applied);
    }
    SECTION("the holder's outcome becomes unknown") {
        REQUIRE(write_status(client.mark_unknown(make_token(first.claim), "reset")) == WriteResult::applied);
    }
    SECTION("the holder's lease expires") {
        REQUIRE(write_status(client.renew(make_token(second.claim), 1h)) == WriteResult::applied);
        sut->advance(61s);
    }
    CHECK(second.lock_entity() == LockStatus::acquired);
    CHECK(first.lock_entity() == LockStatus::busy);
}

TEST_CASE("a message keeps its entity's ordering lock while its lease is valid") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message first(client, 1, "1");
    Message second(client, 2, "2");
    CHECK(client.execute(LockEntity{entity, "1", first.claim.id, 1min}) == LockStatus::acquired);
    REQUIRE(write_status(client.renew(make_token(first.claim), 3h)) == WriteResult::applied);
    sut->advance(2h);
    if (GENERATE(false, true)) reap_all(client);
    CHECK(second.lock_entity() == LockStatus::busy);
}

TEST_CASE("a message older than the last delivered one is superseded") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message delivered(client, 1, "15");
    REQUIRE(delivered.lock_entity() == LockStatus::acquired);
    delivered.advance_sequence();
    const bool is_completed = GENERATE(true, false);
    if (is_completed) delivered.complete();

    // Until the holder has finished, it can still restore the previous sequence value.
    const auto older = is_completed ? LockStatus::superseded : LockStatus::busy;
    CHECK(Message(client, 2, "14").lock_entity() == older);
    CHECK(Message(client, 3, "").lock_entity() == older);
    CHECK(Message(client, 4, "100").lock_entity() == older);  // compared as bytes, not numbers
    CHECK(Message(client, 5, "15").lock_entity() == (is_completed ? LockStatus::acquired : LockStatus::busy));
    CHECK(Message(client, 6, "14").lock_entity(make_id(1'000'001)) == LockStatus::acquired);
}

TEST_CASE("sequence values for message ordering are compared as unsigned bytes") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message high(client, 1, "\xff");
    REQUIRE(high.lock_entity() == LockStatus::acquired);
    high.advance_sequence();
    high.complete();
    CHECK(Message(client, 2, "\x7f").lock_entity() == LockStatus::superseded);
    CHECK(Message(client, 3, std::string("\xff\0", 2)).lock_entity() == LockStatus::acquired);
}

TEST_CASE("the last delivered sequence value of an entity never decreases") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message older(client, 1, "1");
    Message newer(client, 2, "3");
    newer.advance_sequence();
    older.advance_sequence();
    CHECK(Message(client, 3, "2").lock_entity() == LockStatus::superseded);
}

TEST_CASE("the last delivered sequence value survives a crash between delivery and completion of the record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    {
        Client client(sut->database());
        Message delivered(client, 1, "2");
        REQUIRE(delivered.lock_entity() == LockStatus::acquired);
        delivered.advance_sequence();
    }
    sut->advance(61s);
    Client next(sut->database());
    CHECK(require_record(next.lookup(make_id(1))).state == State::unknown);
    CHECK(Message(next, 2, "1").lock_entity() == LockStatus::superseded);
    auto takeover = make_claim(make_id(1));
    takeover.take_over_unknown = true;
    REQUIRE(require_claimed(next.claim(takeover)).attempt == 2);
    CHECK(next.execute(LockEntity{entity, "2", make_id(1), 24h}) == LockStatus::acquired);
    REQUIRE(write_status(next.complete(make_completion(make_token(takeover, 2), "done"))) == WriteResult::applied);
    CHECK(Message(next, 3, "3").lock_entity() == LockStatus::acquired);
}

TEST_CASE("the last delivered sequence value of an entity expires after its retention period") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message(client, 1, "2").advance_sequence(24h);
    sut->advance(23h);
    reap_all(client);
    CHECK(Message(client, 2, "1").lock_entity() == LockStatus::superseded);
    sut->advance(2h);
    reap_all(client);
    CHECK(Message(client, 3, "1").lock_entity() == LockStatus::acquired);
}

TEST_CASE("the reaper deletes an expired entity lock unless it is held") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message holder(client, 1, "2");
    REQUIRE(holder.lock_entity() == LockStatus::acquired);
    holder.advance_sequence();
    const bool is_held = GENERATE(true, false);
    REQUIRE(write_status(client.renew(make_token(holder.claim), is_held ? 48h : 2h)) == WriteResult::applied);
    sut->advance(25h);
    reap_all(client);
    CHECK(client.execute(store::ReadSequence{entity}).has_value() == is_held);
}

TEST_CASE("an expired sequence value is replaced by a lower one") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Message(client, 1, "9").advance_sequence();
    sut->advance(25h);
    reap_all(client);
    CHECK(Message(client, 2, "1").advance_sequence().empty());
    CHECK(Message(client, 3, "2").lock_entity() == LockStatus::acquired);
}

TEST_CASE("a sequence value is restored only if no later delivery has begun") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    CHECK(client.execute(AdvanceSequence{entity, "1"}).previous.empty());
    const auto advanced = client.execute(AdvanceSequence{entity, "5"});
    CHECK(advanced.previous == "1");

    std::string expected = "1";
    SECTION("nothing else is written") {}
    SECTION("a delayed write has a lower value") { client.execute(AdvanceSequence{entity, "3"}); }
    SECTION("another message stores a higher value") {
        expected = "6";
        client.execute(AdvanceSequence{entity, expected});
    }
    SECTION("a retry stores the same value") {
        expected = "5";
        client.execute(AdvanceSequence{entity, expected});
    }
    SECTION("another message acquires the lock") {
        expected = "5";
        REQUIRE(Message(client, 1, "5").lock_entity() == LockStatus::acquired);
    }
    client.execute(AdvanceSequence{entity, advanced.previous, 24h, advanced.version});
    CHECK(client.execute(AdvanceSequence{entity, ""}).previous == expected);
}

TEST_CASE("exactly one of many concurrent messages acquires the entity lock") {
    const auto sut = make_store(GENERATE(values(every_store)));
    std::atomic<int> acquired = 0;
    std::atomic<int> busy = 0;
    {
        std::vector<std::jthread> threads;
        for (std::uint32_t number = 0; number < 4; ++number) {
            threads.emplace_back([&, number] {
                Client client(sut->database());
                for (std::uint32_t index = 0; index < 20; ++index) {
                    auto claim = make_claim(make_id(number * 100 + index));
                    claim.lease = 10min;
                    if (!client.claim(claim)) continue;
                    const auto status = client.execute(LockEntity{entity, "1", claim.id, 24h});
                    if (status == LockStatus::acquired) ++acquired;
                    if (status == LockStatus::busy) ++busy;
                }
            });
        }
    }
    CHECK(acquired == 1);
    CHECK(busy == 79);
}

}  // namespace
}  // namespace oncegate::test::conformance_order_test
