// Checks that expiry, tombstones and reaping behave the same on every store.

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_expiry_test {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

/// Creates a completed record and returns its claim.
store::TryClaim claim_and_complete(Client& client, const store::RecordId& id, store::milliseconds ttl,
                                   store::milliseconds tombstone) {
    auto claim = make_claim(id);
    claim.ttl = ttl;
    claim.tombstone = tombstone;
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    return claim;
}

TEST_CASE("an expired record is invisible before the reaper deletes it") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    claim_and_complete(client, make_id(1), 1h, 0ms);
    sut->advance(59min);
    CHECK(require_record(client.lookup(make_id(1))).state == State::completed);
    sut->advance(1min);
    CHECK(is_absent(client.lookup(make_id(1))));
}

TEST_CASE("claiming an expired key creates a new record") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto old = claim_and_complete(client, make_id(1), 1h, 0ms);
    const auto old_record = require_record(client.lookup(make_id(1)));
    sut->advance(1h);

    auto next = make_claim(make_id(1), "another request");
    next.ttl = 2h;
    const auto claimed = require_claimed(client.claim(next));

    CHECK(claimed.attempt == 1);
    CHECK(claimed.after_expiry);
    CHECK_FALSE(claimed.took_over);
    CHECK(claimed.created_ms >= old_record.created_ms + 3'600'000);
    const auto record = require_record(client.lookup(make_id(1)));
    CHECK(record.state == State::in_flight);
    CHECK(record.fingerprint == next.fingerprint);
    CHECK(record.expires_ms == record.lease_until_ms + 7'200'000);
    CHECK_FALSE(record.completed_ms);
    CHECK(write_status(client.complete(make_completion(make_token(old), "old"))) == WriteResult::stale);
}

TEST_CASE("lookups and unsuccessful claims do not extend the TTL") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    claim_and_complete(client, make_id(1), 1h, 0ms);
    const auto expires_ms = require_record(client.lookup(make_id(1))).expires_ms;
    sut->advance(30min);
    auto other = make_claim(make_id(1), "another request");
    other.ttl = 48h;
    CHECK(require_existing(client.claim(other)).state == State::completed);
    CHECK(require_record(client.lookup(make_id(1))).expires_ms == expires_ms);
}

TEST_CASE("an expired key's tombstone prevents reuse of the key only if reject_tombstone is set") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    claim_and_complete(client, make_id(1), 1h, 24h);
    sut->advance(2h);
    if (GENERATE(false, true)) REQUIRE(reaped_count(client.reap(100)) == 1);
    const auto tombstone = require_record(client.lookup(make_id(1)));
    CHECK(tombstone.state == State::tombstone);
    CHECK(tombstone.response == nullptr);

    auto rejecting_claim = make_claim(make_id(1));
    rejecting_claim.reject_tombstone = true;
    CHECK(require_existing(client.claim(rejecting_claim)).state == State::tombstone);

    const auto claimed = require_claimed(client.claim(make_claim(make_id(1))));
    CHECK(claimed.after_expiry);
    CHECK(claimed.attempt == 1);
}

TEST_CASE("a tombstone expires after its retention period") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    claim_and_complete(client, make_id(1), 1h, 24h);
    sut->advance(25h);
    CHECK(is_absent(client.lookup(make_id(1))));
    auto rejecting_claim = make_claim(make_id(1));
    rejecting_claim.reject_tombstone = true;
    CHECK(require_claimed(client.claim(rejecting_claim)).attempt == 1);
}

TEST_CASE("an in-flight record does not expire while its lease is valid") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 60s;
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.renew(make_token(claim), 10min)) == WriteResult::applied);
    sut->advance(5min);

    CHECK(require_record(client.lookup(make_id(1))).state == State::in_flight);
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).state == State::in_flight);
    CHECK(reaped_count(client.reap(100)) == 0);
    CHECK(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    CHECK(require_record(client.lookup(make_id(1))).state == State::completed);
}

TEST_CASE("a late response is retained for a full TTL from completion") {
    const auto kind = GENERATE(values(every_store));
    const auto sut = make_store(kind);
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    require_claimed(client.claim(claim));
    const bool is_unknown = GENERATE(true, false);
    const auto delay = GENERATE(30min, 59min, 100min);
    if (is_unknown) {
        sut->advance(delay - 10min);
        REQUIRE(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
        sut->advance(10min);
    } else {
        REQUIRE(write_status(client.renew(make_token(claim), 3h)) == WriteResult::applied);
        sut->advance(delay);
    }
    REQUIRE(write_status(client.put_chunk(make_token(claim), 0, "chunk")) == WriteResult::applied);
    const auto reap_time = GENERATE(as<std::string>{}, "never", "during recording", "later");
    if (reap_time == "during recording") CHECK(reap_all(client) == 0);
    auto completion = make_completion(make_token(claim), "");
    auto response = *completion.response;
    response.chunks = 1;
    completion.response = std::make_shared<const core::StoredResponse>(std::move(response));
    REQUIRE(write_status(client.complete(completion)) == WriteResult::applied);

    sut->advance(59min);
    if (reap_time == "later") CHECK(reap_all(client) == 0);
    const auto record = require_record(client.lookup(make_id(1)));
    CHECK(record.state == State::completed);
    CHECK(record.expires_ms >= *record.completed_ms + 3'600'000);
    CHECK(chunk_data(client.get_chunk(record, 0)) == "chunk");
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).state == State::completed);
    sut->advance(1min);
    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK(require_claimed(client.claim(make_claim(make_id(1)))).attempt == 1);
}

TEST_CASE("a late response does not shorten the tombstone period") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 10h;
    claim.tombstone = 2h;
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
    sut->advance(9h);
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "resolved"))) == WriteResult::applied);
    sut->advance(10h);
    const bool run_reaper = GENERATE(true, false);
    if (run_reaper) reap_all(client);
    auto rejecting_claim = make_claim(make_id(1));
    rejecting_claim.reject_tombstone = true;
    CHECK(require_existing(client.claim(rejecting_claim)).state == State::tombstone);
    sut->advance(119min);
    CHECK(require_existing(client.claim(rejecting_claim)).state == State::tombstone);
    sut->advance(1min);
    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK(require_claimed(client.claim(rejecting_claim)).attempt == 1);
}

TEST_CASE("a response recorded in the first half of the TTL does not extend it") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    const auto original = require_claimed(client.claim(claim));
    sut->advance(29min);
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    CHECK(require_record(client.lookup(make_id(1))).expires_ms == original.created_ms + 3'600'000);
    sut->advance(31min);
    CHECK(is_absent(client.lookup(make_id(1))));
}

TEST_CASE("a record with an unknown outcome blocks its key for the full TTL") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    require_claimed(client.claim(claim));
    if (GENERATE(true, false)) {
        REQUIRE(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
    } else {
        sut->advance(1min);  // the lease expires
    }
    sut->advance(59min);
    CHECK(reaped_count(client.reap(100)) == 0);
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).state == State::unknown);
    sut->advance(1min);
    if (GENERATE(true, false)) CHECK(reaped_count(client.reap(100)) == 1);
    CHECK(require_claimed(client.claim(make_claim(make_id(1)))).attempt == 1);
}

TEST_CASE("a record whose outcome becomes unknown after its TTL is retained for another full TTL") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.renew(make_token(claim), 3h)) == WriteResult::applied);
    sut->advance(2h);
    if (GENERATE(true, false)) {
        REQUIRE(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
    } else {
        sut->advance(1h);  // the lease expires
    }
    sut->advance(59min);
    CHECK(require_record(client.lookup(make_id(1))).state == State::unknown);
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).state == State::unknown);
    CHECK(reaped_count(client.reap(100)) == 0);

    sut->advance(1min);
    CHECK(is_absent(client.lookup(make_id(1))));
    if (GENERATE(true, false)) {
        CHECK(reaped_count(client.reap(100)) == 1);
    } else {
        const auto claimed = require_claimed(client.claim(make_claim(make_id(1))));
        CHECK(claimed.attempt == 1);
        CHECK(claimed.after_expiry);
    }
}

TEST_CASE("a record whose outcome becomes unknown after its TTL can be taken over") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    const auto original = require_claimed(client.claim(claim));
    REQUIRE(write_status(client.renew(make_token(claim), 2h)) == WriteResult::applied);
    sut->advance(150min);
    auto next = make_claim(make_id(1));
    next.take_over_unknown = true;
    const auto claimed = require_claimed(client.claim(next));
    CHECK(claimed.attempt == 2);
    CHECK(claimed.took_over);
    CHECK_FALSE(claimed.after_expiry);
    CHECK(claimed.created_ms == original.created_ms);
}

TEST_CASE("an expiry cleanup step respects its limit and deletes only expired records") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 7; ++number) claim_and_complete(client, make_id(number), 1h, 0ms);
    claim_and_complete(client, make_id(100), 3h, 0ms);
    require_claimed(client.claim(make_claim(make_id(101))));
    sut->advance(2h);

    for (int step = 0; step < 2; ++step) {
        const auto reaped = client.reap(3);
        CHECK(reaped_count(reaped) == 3);
        CHECK(reaped->more);
    }
    const auto last = client.reap(3);
    CHECK(reaped_count(last) == 1);
    CHECK_FALSE(last->more);
    CHECK(reaped_count(client.reap(3)) == 0);

    CHECK(require_record(client.lookup(make_id(100))).state == State::completed);
    CHECK(require_record(client.lookup(make_id(101))).state == State::unknown);
    for (std::uint32_t number = 0; number < 7; ++number)
        CHECK_FALSE(require_claimed(client.claim(make_claim(make_id(number)))).after_expiry);
}

TEST_CASE("the reaper converts a record to a tombstone without a body and later deletes it") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    claim.tombstone = 1h;
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.put_chunk(make_token(claim), 0, "chunk")) == WriteResult::applied);
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    sut->advance(1h);

    CHECK(reap_all(client) == 1);
    CHECK(sut->chunks() == 0);
    CHECK(reaped_count(client.reap(100)) == 0);
    CHECK(require_record(client.lookup(make_id(1))).state == State::tombstone);
    sut->advance(1h);
    CHECK(reaped_count(client.reap(100)) == 1);
    CHECK(reaped_count(client.reap(100)) == 0);
    CHECK_FALSE(require_claimed(client.claim(make_claim(make_id(1)))).after_expiry);
}

TEST_CASE("an expired record with many body chunks is deleted in several steps so that claims can run in between") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    claim.tombstone = GENERATE(store::milliseconds(0), store::milliseconds(24h));
    require_claimed(client.claim(claim));
    const std::size_t chunks = 3 * store::max_reap_chunks + 8;
    for (std::uint32_t index = 0; index < chunks; ++index)
        REQUIRE(write_status(client.put_chunk(make_token(claim), index, "chunk")) == WriteResult::applied);
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), ""))) == WriteResult::applied);
    sut->advance(1h);

    std::size_t records = 0;
    std::uint32_t steps = 0;
    for (bool more = true; more; ++steps) {
        const auto before = sut->chunks();
        const auto step = client.reap(100);
        records += reaped_count(step);
        more = step->more;
        const auto remaining = sut->chunks();
        CHECK(before - remaining <= store::max_reap_chunks);
        CHECK((remaining < before || step->records == 1));
        CHECK((step->records == 0 || remaining == 0));
        CHECK(require_claimed(client.claim(make_claim(make_id(1000 + steps)))).attempt == 1);
        REQUIRE(steps < 10);
    }
    CHECK(records == 1);
    CHECK(steps >= 4);
    CHECK(sut->chunks() == 0);
    CHECK(require_claimed(client.claim(make_claim(make_id(1)))).after_expiry == (claim.tombstone > 0ms));
}

TEST_CASE("an expiry cleanup step stops after max_reap_bytes bytes of response bodies") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const std::string body(store::max_reap_bytes / 2, 'x');
    for (std::uint32_t number = 0; number < 3; ++number) {
        auto claim = make_claim(make_id(number));
        claim.id[8] = claim.id[9] = 0;  // On Citus, the limit applies to each partition, which these bytes select.
        claim.ttl = 1h;
        require_claimed(client.claim(claim));
        REQUIRE(write_status(client.complete(make_completion(make_token(claim), body))) == WriteResult::applied);
    }
    sut->advance(1h);
    const auto first = client.reap(100);
    CHECK(reaped_count(first) == 2);
    CHECK(first->more);
    const auto second = client.reap(100);
    CHECK(reaped_count(second) == 1);
    CHECK_FALSE(second->more);
}

TEST_CASE("the reaper keeps an expired record during the grace period, so that a retry is recognized") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    for (const auto number : {1U, 2U}) claim_and_complete(client, make_id(number), 1h, 0ms);
    sut->advance(69min);
    const auto early = client.reap(100, 10min);
    CHECK(reaped_count(early) == 0);
    CHECK_FALSE(early->more);
    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK(require_claimed(client.claim(make_claim(make_id(1)))).after_expiry);

    sut->advance(1min);
    CHECK(reaped_count(client.reap(100, 10min)) == 1);
    CHECK_FALSE(require_claimed(client.claim(make_claim(make_id(2)))).after_expiry);
}

TEST_CASE("the reaper's grace period does not extend the tombstone period") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    claim_and_complete(client, make_id(1), 1h, 1h);
    sut->advance(69min);
    CHECK(reaped_count(client.reap(100, 10min)) == 0);
    CHECK(require_record(client.lookup(make_id(1))).state == State::tombstone);
    sut->advance(1min);
    CHECK(reaped_count(client.reap(100, 10min)) == 1);
    sut->advance(49min);
    CHECK(require_record(client.lookup(make_id(1))).state == State::tombstone);
    sut->advance(1min);
    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK(reaped_count(client.reap(100, 10min)) == 0);
    sut->advance(10min);
    CHECK(reaped_count(client.reap(100, 10min)) == 1);
}

TEST_CASE("the maximum TTL can be stored") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 24h * 3653;
    claim.tombstone = 24h * 3653;
    require_claimed(client.claim(claim));
    const auto record = require_record(client.lookup(make_id(1)));
    CHECK(record.expires_ms == record.lease_until_ms + store::milliseconds(claim.ttl).count());
}

}  // namespace
}  // namespace oncegate::test::conformance_expiry_test
