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
    Reschedule redelivery() {
        auto write = change(retry);
        write.new_owner = new_owner();
        return write;
    }
    /// Returns the claim of an operator or a delivery that has read the current record.
    store::TryClaim takeover() {
        auto next = make_claim(claim.id);
        next.take_over_unknown = next.takeover_only = true;
        next.previous = store::ended_attempt(record());
        return next;
    }
    store::Record record() { return require_record(client.lookup(claim.id)); }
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

TEST_CASE("only the first of a mark and a redelivery applies after the lease has expired") {
    Message message(GENERATE(values(every_store)));
    const auto mark = message.change(dead_letter);
    message.sut->advance(2min);
    const auto redelivery = message.redelivery();
    const bool marks_first = GENERATE(false, true);
    message.apply(marks_first ? mark : redelivery);
    CHECK(message.client.execute(marks_first ? redelivery : mark) == WriteResult::stale);
    CHECK(message.status().dead_lettered == marks_first);
}

TEST_CASE("a takeover fails if a dead letter was created or removed since the record was read") {
    Message message(GENERATE(values(every_store)));
    const auto mark = message.change(dead_letter);
    const bool was_dead_letter = GENERATE(false, true);
    if (was_dead_letter) message.apply(mark);
    // The lease ends at the time of the write, or before it.
    message.sut->advance(message.record().lease_until_ms * 1ms - message.record().now_ms * 1ms + GENERATE(0s, 60s));
    const auto before = message.record();
    REQUIRE(before.state == core::State::unknown);
    const auto takeover = message.takeover();
    if (GENERATE(false, true)) {
        message.apply(message.ending(was_dead_letter ? retry : dead_letter));
    } else {
        message.apply(was_dead_letter ? message.redelivery() : mark);
    }
    message.sut->advance(1s);
    const auto after = require_existing(message.client.claim(takeover));
    CHECK(after.lease_until_ms > before.lease_until_ms);
    CHECK((was_dead_letter ? after.expires_ms < before.expires_ms : after.expires_ms > before.expires_ms));
}

TEST_CASE("a postponement does not change the record") {
    Message message(GENERATE(values(every_store)));
    message.apply(message.ending(retry));
    message.sut->advance(2min);
    const auto takeover = message.takeover();
    auto postponement = message.change(backoff);
    postponement.schedule.unless_dead_lettered = true;
    message.apply(postponement);
    require_claimed(message.client.claim(takeover));
}

TEST_CASE("a redelivery supersedes the latest attempt and restarts the TTL") {
    Message message(GENERATE(values(every_store)));
    message.apply(message.change(dead_letter));
    message.sut->advance(23h);
    message.apply(message.redelivery());
    CHECK(message.client.execute(message.ending(dead_letter)) == WriteResult::stale);
    CHECK(message.client.execute(store::Renew{make_token(message.claim)}) == WriteResult::stale);
    CHECK(message.client.execute(store::Release{make_token(message.claim)}) == WriteResult::stale);
    message.sut->advance(23h);
    CHECK(reap_all(message.client) == 0);
    CHECK(message.record().state == core::State::unknown);
    CHECK(message.record().cause.kind == core::Cause::Kind::lease_expired);
    CHECK_FALSE(message.status().dead_lettered);
}

TEST_CASE("a late response completes a request that is queued for redelivery") {
    Message message(GENERATE(values(every_store)));
    message.apply(message.ending(dead_letter));
    message.apply(message.redelivery());
    message.apply(make_completion(make_token(message.claim), "late response"));
    CHECK(message.record().state == core::State::completed);
}

TEST_CASE("a delayed redelivery does not reopen a completed record") {
    Message message(GENERATE(values(every_store)));
    message.apply(message.ending(dead_letter));
    const auto redelivery = message.redelivery();
    auto token = make_token(message.claim);
    token.stores_request = GENERATE(false, true);
    message.apply(make_completion(token, "late response"));
    CHECK(message.client.execute(redelivery) == WriteResult::stale);
    CHECK(message.record().state == core::State::completed);
}

TEST_CASE("a delayed takeover does not create a record") {
    Message message(GENERATE(values(every_store)));
    message.apply(message.ending(dead_letter));
    const auto takeover = message.takeover();
    SECTION("after a release") { message.apply(store::Release{make_token(message.claim)}); }
    SECTION("after the expiry") { message.sut->advance(31 * 24h); }
    CHECK(std::holds_alternative<store::NoRecord>(message.client.execute(takeover)));
    CHECK(is_absent(message.client.lookup(message.claim.id)));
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
    message.apply(message.redelivery());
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
