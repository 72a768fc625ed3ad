// Checks on every store that a delivery write has no effect if it arrives after the state on which it was based has
// changed. A write can commit long after its caller has received a timeout.
#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_delayed_writes_test {
namespace {

using store::Reschedule;
using store::Schedule;
using store::WriteResult;
using namespace std::chrono_literals;

const Schedule retry{0ms, make_cause("retry")};
const Schedule backoff{5h, make_cause("backoff"), 7};
const Schedule dead_letter{std::nullopt, make_cause("dead letter")};

/// A stored request whose first attempt is in flight.
struct Message {
    explicit Message(Kind kind) : sut(make_store(kind)) { require_claimed(client.claim(claim)); }

    void start_next_attempt() {
        claim.owner = new_owner();
        claim.take_over_unknown = true;
        attempt = require_claimed(client.claim(claim)).attempt;
    }
    store::MarkUnknown ending(const Schedule& next) const {
        return {make_token(claim, attempt), make_cause("failed"), std::nullopt, next};
    }
    /// Returns a write that is based on the current record.
    Reschedule change(const Schedule& next) {
        return {claim.id, store::expected_attempt(require_record(client.lookup(claim.id))), next};
    }
    template <class Write>
    void apply(const Write& write) {
        REQUIRE(client.execute(write) == WriteResult::applied);
    }
    store::DeliveryStatus status() { return client.execute(store::FindRequest{claim.id}).value(); }

    std::unique_ptr<StoreUnderTest> sut;
    Client client{sut->database()};
    store::TryClaim claim = with_request(make_claim(make_id(1)));
    std::uint32_t attempt = 1;
};

TEST_CASE("one write ends an attempt and schedules the next") {
    Message message(GENERATE(values(every_store)));
    message.apply(message.change(dead_letter));
    auto next = backoff;
    next.unless_dead_lettered = GENERATE(false, true);
    message.apply(message.ending(next));
    const auto record = require_record(message.client.lookup(message.claim.id));
    CHECK(record.state == core::State::unknown);
    CHECK(record.cause == make_cause("failed"));
    CHECK(message.status().dead_lettered == next.unless_dead_lettered);
    if (next.unless_dead_lettered) return;
    CHECK(message.status().due_ms == record.lease_until_ms + 5 * 3'600'000);
    CHECK(message.status().tries == 7);
}

TEST_CASE("delayed writes of an earlier attempt do not revive a dead letter") {
    Message message(GENERATE(values(every_store)));
    const auto while_running = message.change(retry);
    const auto ending = message.ending(retry);
    message.sut->advance(2min);
    const auto after_lease = message.change(retry);
    // The key can also have a new record, whose attempt numbers start again.
    if (GENERATE(false, true)) message.apply(store::Delete{message.claim.id});
    message.start_next_attempt();
    message.apply(message.change(dead_letter));
    CHECK(message.client.execute(while_running) == WriteResult::stale);
    CHECK(message.client.execute(ending) == WriteResult::stale);
    CHECK(message.client.execute(after_lease) == WriteResult::stale);
    CHECK(message.status().dead_lettered);
}

TEST_CASE("a delayed redelivery does not revive a request that its paused owner has sent since") {
    Message message(GENERATE(values(every_store)));
    message.sut->advance(2min);
    const auto redelivery = message.change(retry);
    message.apply(store::Renew{make_token(message.claim)});
    message.apply(message.change(dead_letter));
    CHECK(message.client.execute(redelivery) == WriteResult::stale);
    message.apply(message.ending(dead_letter));
    CHECK(message.client.execute(redelivery) == WriteResult::stale);
    CHECK(message.status().dead_lettered);
}

TEST_CASE("an attempt whose lease has expired cannot mark its request as being sent") {
    Message message(GENERATE(values(every_store)));
    auto mark = message.change(dead_letter);
    mark.schedule.maybe_executed = true;
    message.sut->advance(2min);
    const auto redelivery = message.change(retry);
    CHECK(message.client.execute(mark) == WriteResult::stale);
    message.apply(redelivery);  // This write would have removed the mark.
}

TEST_CASE("a delayed write does not replace the schedule with which its attempt has ended") {
    Message message(GENERATE(values(every_store)));
    const auto delayed = message.change(GENERATE(false, true) ? retry : dead_letter);
    message.apply(message.ending(backoff));
    CHECK(message.client.execute(delayed) == WriteResult::stale);
    CHECK(message.status().cause == backoff.cause);
}

TEST_CASE("a repeated end of an attempt does not undo a redelivery") {
    Message message(GENERATE(values(every_store)));
    message.apply(message.ending(dead_letter));
    message.apply(message.change(retry));
    message.apply(message.ending(dead_letter));
    CHECK_FALSE(message.status().dead_lettered);
}

TEST_CASE("a delayed drop does not delete the request of an unfinished record") {
    Message message(GENERATE(values(every_store)));
    if (GENERATE(false, true)) message.apply(message.ending(retry));
    message.apply(store::DropRequest{message.claim.id});
    CHECK(message.client.execute(store::FindRequest{message.claim.id}));
}

TEST_CASE("a delayed sequence value does not supersede the next holder of the lock") {
    Message message(GENERATE(values(every_store)));
    const auto entity = make_id(100);
    const auto acquires = [&](const char* sequence, const store::RecordId& id) {
        return message.client.execute(store::LockEntity{entity, sequence, id}) == store::LockEntity::Status::acquired;
    };
    REQUIRE(acquires("5", message.claim.id));
    message.apply(message.ending(backoff));
    REQUIRE(acquires("3", make_id(2)));
    CHECK(message.client.execute(store::AdvanceSequence{entity, "5", 24h, 0, message.claim.id}).version == 0);
    CHECK(message.client.execute(store::AdvanceSequence{entity, "3", 24h, 0, make_id(2)}).version != 0);
    CHECK(acquires("4", make_id(3)));
}

}  // namespace
}  // namespace oncegate::test::conformance_delayed_writes_test
