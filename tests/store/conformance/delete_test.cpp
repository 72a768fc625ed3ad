// Checks that every store deletes records.
#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_delete_test {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

store::TryClaim claim_and_complete(Client& client, const store::RecordId& id, std::string body = "done") {
    auto claim = make_claim(id);
    require_claimed(client.claim(claim));
    const auto completed = client.complete(make_completion(make_token(claim), std::move(body)));
    REQUIRE(write_status(completed) == WriteResult::applied);
    return claim;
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
        store::Delete operation{make_id(number)};
        operation.unless_delivery_pending = unless_delivery_pending;
        return write_status(run(client.io, client.store->execute(std::move(operation))));
    };
    SECTION("delivery pending") {
        CHECK(delete_record(1) == WriteResult::stale);
        CHECK(require_record(client.lookup(make_id(1))).state == State::unknown);
        CHECK(client.execute(store::FindRequest{make_id(1)}));
        CHECK(delete_record(1, false) == WriteResult::applied);
    }
    SECTION("dead letter") {
        REQUIRE(client.execute(store::Reschedule{make_id(1), {}, {std::nullopt, make_cause("refused")}}) ==
                WriteResult::applied);
        CHECK(delete_record(1) == WriteResult::applied);
    }
    SECTION("completed") {
        REQUIRE(write_status(client.complete(make_completion(token, "done"))) == WriteResult::applied);
        CHECK(delete_record(1) == WriteResult::applied);
    }
    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK_FALSE(client.execute(store::FindRequest{make_id(1)}));
    CHECK(delete_record(2) == WriteResult::applied);  // the record does not exist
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

}  // namespace
}  // namespace oncegate::test::conformance_delete_test
