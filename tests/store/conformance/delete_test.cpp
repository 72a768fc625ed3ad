// Checks that every store deletes records and reports the resulting invalidations to other replicas.
#include <algorithm>

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_delete_test {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

store::Claim claim_and_complete(Client& client, const store::RecordId& id, std::string body = "done") {
    auto claim = make_claim(id);
    require_claimed(client.claim(claim));
    const auto completed = client.complete(make_completion(make_token(claim), std::move(body)));
    REQUIRE(write_status(completed) == WriteResult::applied);
    return claim;
}

store::Invalidations read_invalidations(Client& client) {
    auto result = client.invalidations();
    if (!result) FAIL("store error: " << result.error().detail);
    return std::move(*result);
}

/// Returns the time of the invalidation for `id`, or nullopt if none is listed.
std::optional<std::int64_t> invalidation_time(const store::Invalidations& result, const store::RecordId& id) {
    const auto has_id = [&](const store::Invalidation& invalidation) { return invalidation.id == id; };
    CHECK(std::count_if(result.listed.begin(), result.listed.end(), has_id) <= 1);
    const auto invalidation = std::find_if(result.listed.begin(), result.listed.end(), has_id);
    if (invalidation == result.listed.end()) return std::nullopt;
    return invalidation->at_ms;
}

TEST_CASE("deleting a record frees its key for any request") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    claim_and_complete(client, make_id(1));
    const auto other = claim_and_complete(client, make_id(2));
    CHECK(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
    CHECK(is_absent(client.lookup(make_id(1))));
    const auto next = require_claimed(client.claim(make_claim(make_id(1), "another request")));
    CHECK(next.attempt == 1);
    CHECK_FALSE(next.took_over);
    CHECK_FALSE(next.after_expiry);
    CHECK(require_record(client.lookup(make_id(2))).state == State::completed);
    CHECK(require_existing(client.claim(make_claim(make_id(2)))).state == State::completed);
}

TEST_CASE("a record can be deleted in any state unless its lease is still valid") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.lease = 1min;
    claim.ttl = 1h;
    claim.tombstone = 1h;
    require_claimed(client.claim(claim));
    SECTION("an in-flight record is not deleted") {
        CHECK(write_status(client.delete_record(make_id(1))) == WriteResult::stale);
        CHECK(require_record(client.lookup(make_id(1))).state == State::in_flight);
        CHECK_FALSE(invalidation_time(read_invalidations(client), make_id(1)));
        CHECK(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
        return;
    }
    SECTION("lease expired") { sut->advance(1min); }
    SECTION("unknown") {
        REQUIRE(write_status(client.mark_unknown(make_token(claim), "connection closed")) == WriteResult::applied);
    }
    SECTION("not replayable") {
        auto complete = make_completion(make_token(claim), "");
        complete.state = State::not_replayable;
        complete.response.reset();
        REQUIRE(write_status(client.complete(complete)) == WriteResult::applied);
    }
    SECTION("tombstone") {
        REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
        sut->advance(1h + 1s);
        REQUIRE(reap_all(client) == 1);
        REQUIRE(require_record(client.lookup(make_id(1))).state == State::tombstone);
    }
    CHECK(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK(invalidation_time(read_invalidations(client), make_id(1)));
    CHECK(write_status(client.complete(make_completion(make_token(claim), "late"))) == WriteResult::stale);
}

TEST_CASE("unless_delivery_pending protects a record whose request awaits delivery") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = with_request(make_claim(make_id(1)));
    require_claimed(client.claim(claim));
    auto token = make_token(claim);
    token.stores_request = true;
    if (GENERATE(true, false))
        REQUIRE(write_status(client.mark_unknown(token, "the receiver was busy")) == WriteResult::applied);
    else
        sut->advance(2min);  // the lease expires
    const auto delete_record = [&](std::uint32_t number, bool unless_delivery_pending = true) {
        store::Delete operation{make_id(number), "account closed"};
        operation.unless_delivery_pending = unless_delivery_pending;
        return write_status(run(client.io, client.store->execute(std::move(operation))));
    };
    SECTION("delivery pending") {
        CHECK(delete_record(1) == WriteResult::stale);
        CHECK_FALSE(invalidation_time(read_invalidations(client), make_id(1)));
        CHECK(require_record(client.lookup(make_id(1))).state == State::unknown);
        CHECK(client.execute(store::FindRequest{make_id(1)}));
        CHECK(delete_record(1, false) == WriteResult::applied);
    }
    SECTION("dead letter") {
        REQUIRE(client.execute(store::Reschedule{make_id(1), 0, std::nullopt, "refused"}) == WriteResult::applied);
        CHECK(delete_record(1) == WriteResult::applied);
    }
    SECTION("completed") {
        REQUIRE(write_status(client.complete(make_completion(token, "done"))) == WriteResult::applied);
        CHECK(delete_record(1) == WriteResult::applied);
    }
    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK_FALSE(client.execute(store::FindRequest{make_id(1)}));
    CHECK(invalidation_time(read_invalidations(client), make_id(1)));
    CHECK(delete_record(2) == WriteResult::applied);  // the record does not exist
}

TEST_CASE("deleting a missing record still publishes a cache invalidation") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    CHECK(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
    CHECK(invalidation_time(read_invalidations(client), make_id(1)));
}

TEST_CASE("deleting a record also deletes its body chunks") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    for (std::uint32_t index = 0; index < 3; ++index)
        REQUIRE(write_status(client.put_chunk(make_token(claim), index, "chunk")) == WriteResult::applied);
    auto complete = make_completion(make_token(claim), "");
    auto response = std::make_shared<core::StoredResponse>(*complete.response);
    response->chunks = 3;
    response->body_bytes = 15;
    complete.response = response;
    REQUIRE(write_status(client.complete(complete)) == WriteResult::applied);
    CHECK(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
    reap_all(client);
    CHECK(sut->chunks() == 0);
}

TEST_CASE("a cache invalidation is visible to other store clients for one minute") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Client other(sut->database());
    claim_and_complete(client, make_id(1));
    claim_and_complete(client, make_id(2));
    CHECK(read_invalidations(other).listed.empty());
    REQUIRE(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
    const auto first = invalidation_time(read_invalidations(other), make_id(1));
    REQUIRE(first);
    CHECK_FALSE(invalidation_time(read_invalidations(other), make_id(2)));
    CHECK_FALSE(read_invalidations(other).too_many);

    sut->advance(30s);
    REQUIRE(write_status(client.delete_record(make_id(2))) == WriteResult::applied);
    CHECK(invalidation_time(read_invalidations(other), make_id(1)) == first);
    CHECK(invalidation_time(read_invalidations(other), make_id(2)) > *first);
    CHECK(read_invalidations(other).now_ms >= *first + 30'000);

    sut->advance(30s);
    CHECK_FALSE(invalidation_time(read_invalidations(other), make_id(1)));
    CHECK(invalidation_time(read_invalidations(other), make_id(2)));
    reaped_count(client.reap(100));
    sut->advance(-30s);
    CHECK_FALSE(invalidation_time(read_invalidations(other), make_id(1)));  // the reaper deleted it
    CHECK(invalidation_time(read_invalidations(other), make_id(2)));
}

TEST_CASE("successive cache invalidations of the same record have strictly increasing timestamps") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    std::int64_t last = 0;
    for (int round = 0; round < 20; ++round) {
        claim_and_complete(client, make_id(1));
        REQUIRE(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
        const auto at_ms = invalidation_time(read_invalidations(client), make_id(1));
        REQUIRE(at_ms);
        CHECK(*at_ms > last);
        last = *at_ms;
        if (round == 10) sut->advance(-5s);  // sets the store's clock back
    }
}

TEST_CASE("a poll lists up to 10000 invalidations and reports too_many beyond that") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto delete_range = [&](std::uint32_t first, std::uint32_t count) {
        std::uint32_t applied = 0;
        std::uint32_t pending = count;
        for (std::uint32_t number = first; number < first + count; ++number) {
            boost::asio::co_spawn(client.io, client.store->execute(store::Delete{make_id(number), "erased"}),
                                  [&](const std::exception_ptr&, store::StoreResult<WriteResult> outcome) {
                                      --pending;
                                      if (outcome.has_value() && *outcome == WriteResult::applied) ++applied;
                                  });
        }
        run_until(client.io, [&] { return pending == 0; });
        return applied;
    };
    const auto start_ms = read_invalidations(client).now_ms;
    for (std::uint32_t first = 0; first < 10'000; first += 250) REQUIRE(delete_range(first, 250) == 250);
    // On a slow database, the deletions can take longer than invalidations are retained.
    sut->advance(store::milliseconds(start_ms - read_invalidations(client).now_ms));
    const auto at_limit = read_invalidations(client);
    CHECK_FALSE(at_limit.too_many);
    CHECK(at_limit.listed.size() == 10'000);
    CHECK(delete_range(10'000, 1) == 1);
    const auto over_limit = read_invalidations(client);
    CHECK(over_limit.too_many);
    CHECK(over_limit.listed.empty());
}

TEST_CASE("a returned record includes the time at which it was read, according to the store's clock") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    claim_and_complete(client, make_id(1));
    sut->advance(1h);
    const auto from_lookup = require_record(client.lookup(make_id(1)));
    const auto from_claim = require_existing(client.claim(make_claim(make_id(1))));
    for (const auto& record : {from_lookup, from_claim}) {
        CHECK(record.now_ms >= record.created_ms + 3'600'000);
        CHECK(record.now_ms < record.created_ms + 3'660'000);
    }
}

TEST_CASE("a poll for invalidations reports the schema version") {
    const auto kind = GENERATE(values(every_store));
    const auto sut = make_store(kind);
    Client client(sut->database());
    CHECK(read_invalidations(client).schema_version >= 1);
}

}  // namespace
}  // namespace oncegate::test::conformance_delete_test
