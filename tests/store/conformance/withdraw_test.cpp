// An operator takes records away, and every replica can learn which: on every store alike.
#include <algorithm>

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_withdraw_test {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

store::Claim completed_key(Client& client, const store::RecordId& id, std::string body = "done") {
    auto claim = claim_of(id);
    claimed(client.claim(claim));
    const auto completed = client.complete(completion_of(hold_of(claim), std::move(body)));
    REQUIRE(changed(completed) == WriteResult::applied);
    return claim;
}

store::Invalidations listed(Client& client) {
    auto seen = client.invalidations();
    if (!seen) FAIL("fault: " << seen.error().detail);
    return std::move(*seen);
}

/// When `id` was withdrawn last, as far as that is listed.
std::optional<std::int64_t> note_of(const store::Invalidations& seen, const store::RecordId& id) {
    const auto same = [&](const store::Invalidation& note) { return note.id == id; };
    CHECK(std::count_if(seen.listed.begin(), seen.listed.end(), same) <= 1);
    const auto note = std::find_if(seen.listed.begin(), seen.listed.end(), same);
    if (note == seen.listed.end()) return std::nullopt;
    return note->at_ms;
}

TEST_CASE("a withdrawn record is gone and its key is free for any request") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    completed_key(client, id_of(1));
    const auto other = completed_key(client, id_of(2));
    CHECK(changed(client.delete_record(id_of(1))) == WriteResult::applied);
    CHECK(is_absent(client.lookup(id_of(1))));
    const auto next = claimed(client.claim(claim_of(id_of(1), "another request")));
    CHECK(next.attempt == 1);
    CHECK_FALSE(next.took_over);
    CHECK_FALSE(next.after_expiry);
    CHECK(found(client.lookup(id_of(2))).state == State::completed);
    CHECK(standing(client.claim(claim_of(id_of(2)))).state == State::completed);
}

TEST_CASE("whatever its state a record can be withdrawn unless its owner still has the lease") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = claim_of(id_of(1));
    claim.lease = 1min;
    claim.ttl = 1h;
    claim.tombstone = 1h;
    claimed(client.claim(claim));
    SECTION("in flight it stays") {
        CHECK(changed(client.delete_record(id_of(1))) == WriteResult::stale);
        CHECK(found(client.lookup(id_of(1))).state == State::in_flight);
        CHECK_FALSE(note_of(listed(client), id_of(1)));
        CHECK(changed(client.complete(completion_of(hold_of(claim), "done"))) == WriteResult::applied);
        return;
    }
    SECTION("its lease has passed") { sut->advance(1min); }
    SECTION("unknown") { REQUIRE(changed(client.mark_unknown(hold_of(claim), "broken off")) == WriteResult::applied); }
    SECTION("not replayable") {
        auto complete = completion_of(hold_of(claim), "");
        complete.state = State::not_replayable;
        complete.response.reset();
        REQUIRE(changed(client.complete(complete)) == WriteResult::applied);
    }
    SECTION("a tombstone") {
        REQUIRE(changed(client.complete(completion_of(hold_of(claim), "done"))) == WriteResult::applied);
        sut->advance(1h + 1s);
        client.reap(100);  // removal may fail beside somebody who turns the generations; what counts is how it is seen
        REQUIRE(found(client.lookup(id_of(1))).state == State::tombstone);
    }
    CHECK(changed(client.delete_record(id_of(1))) == WriteResult::applied);
    CHECK(is_absent(client.lookup(id_of(1))));
    CHECK(note_of(listed(client), id_of(1)));
    CHECK(changed(client.complete(completion_of(hold_of(claim), "late"))) == WriteResult::stale);
}

TEST_CASE("a withdrawal that spares waiting requests leaves one that is still to be sent") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = keeping(claim_of(id_of(1)));
    claimed(client.claim(claim));
    auto token = hold_of(claim);
    token.stores_request = true;
    if (GENERATE(true, false))
        REQUIRE(changed(client.mark_unknown(token, "the receiver was busy")) == WriteResult::applied);
    else
        sut->advance(2min);  // its owner was never heard of again
    const auto delete_record = [&](std::uint32_t number, bool spares_waiting = true) {
        store::Delete withdrawal{id_of(number), "the customer left"};
        withdrawal.spares_waiting = spares_waiting;
        return changed(run(client.io, client.store->delete_record(std::move(withdrawal))));
    };
    SECTION("it waits") {
        CHECK(delete_record(1) == WriteResult::stale);
        CHECK_FALSE(note_of(listed(client), id_of(1)));
        CHECK(found(client.lookup(id_of(1))).state == State::unknown);
        CHECK(client.ask(store::FindRequest{id_of(1)}));
        CHECK(delete_record(1, false) == WriteResult::applied);
    }
    SECTION("it was given up") {
        REQUIRE(client.ask(store::Reschedule{id_of(1), 0, std::nullopt, "refused"}) == WriteResult::applied);
        CHECK(delete_record(1) == WriteResult::applied);
    }
    SECTION("its outcome is known") {
        REQUIRE(changed(client.complete(completion_of(token, "done"))) == WriteResult::applied);
        CHECK(delete_record(1) == WriteResult::applied);
    }
    CHECK(is_absent(client.lookup(id_of(1))));
    CHECK_FALSE(client.ask(store::FindRequest{id_of(1)}));
    CHECK(note_of(listed(client), id_of(1)));
    CHECK(delete_record(2) == WriteResult::applied);  // there is none
}

TEST_CASE("withdrawing what is not there is noted too") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    CHECK(changed(client.delete_record(id_of(1))) == WriteResult::applied);
    CHECK(note_of(listed(client), id_of(1)));
}

TEST_CASE("the pieces of a withdrawn record's body go with it") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = claim_of(id_of(1));
    claimed(client.claim(claim));
    for (std::uint32_t index = 0; index < 3; ++index)
        REQUIRE(changed(client.put_chunk(hold_of(claim), index, "piece")) == WriteResult::applied);
    auto complete = completion_of(hold_of(claim), "");
    auto response = std::make_shared<core::StoredResponse>(*complete.response);
    response->chunks = 3;
    response->body_bytes = 15;
    complete.response = response;
    REQUIRE(changed(client.complete(complete)) == WriteResult::applied);
    CHECK(changed(client.delete_record(id_of(1))) == WriteResult::applied);
    gone_in_the_end(client);
    CHECK(sut->chunks() == 0);
}

TEST_CASE("every other client of the store is told what was withdrawn within the last minute") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Client other(sut->database());
    completed_key(client, id_of(1));
    completed_key(client, id_of(2));
    CHECK(listed(other).listed.empty());
    REQUIRE(changed(client.delete_record(id_of(1))) == WriteResult::applied);
    const auto first = note_of(listed(other), id_of(1));
    REQUIRE(first);
    CHECK_FALSE(note_of(listed(other), id_of(2)));
    CHECK_FALSE(listed(other).too_many);

    sut->advance(30s);
    REQUIRE(changed(client.delete_record(id_of(2))) == WriteResult::applied);
    CHECK(note_of(listed(other), id_of(1)) == first);
    CHECK(note_of(listed(other), id_of(2)) > *first);
    CHECK(listed(other).now_ms >= *first + 30'000);

    sut->advance(30s);
    CHECK_FALSE(note_of(listed(other), id_of(1)));
    CHECK(note_of(listed(other), id_of(2)));
    gone(client.reap(100));
    sut->advance(-30s);
    CHECK_FALSE(note_of(listed(other), id_of(1)));  // removed
    CHECK(note_of(listed(other), id_of(2)));
}

TEST_CASE("two withdrawals of one id never bear the same time") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    std::int64_t last = 0;
    for (int round = 0; round < 20; ++round) {
        completed_key(client, id_of(1));
        REQUIRE(changed(client.delete_record(id_of(1))) == WriteResult::applied);
        const auto at_ms = note_of(listed(client), id_of(1));
        REQUIRE(at_ms);
        CHECK(*at_ms > last);
        last = *at_ms;
        if (round == 10) sut->advance(-5s);  // the store's clock was set back
    }
}

TEST_CASE("many withdrawals share a batch and more than can be listed are not") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database(), store::BatcherLimits{1'000, 4U << 20, 20'000, 64U << 20, 60s});
    const auto withdraw_all = [&](std::uint32_t first, std::uint32_t count) {
        std::uint32_t applied = 0;
        std::uint32_t open = count;
        for (std::uint32_t number = first; number < first + count; ++number) {
            boost::asio::co_spawn(client.io, client.store->delete_record(store::Delete{id_of(number), "erased"}),
                                  [&](const std::exception_ptr&, store::StoreResult<WriteResult> outcome) {
                                      --open;
                                      if (outcome.has_value() && *outcome == WriteResult::applied) ++applied;
                                  });
        }
        run_until(client.io, [&] { return open == 0; });
        return applied;
    };
    CHECK(withdraw_all(0, 10'000) == 10'000);
    const auto all = listed(client);
    CHECK_FALSE(all.too_many);
    CHECK(all.listed.size() == 10'000);
    CHECK(withdraw_all(10'000, 1) == 1);
    const auto more = listed(client);
    CHECK(more.too_many);
    CHECK(more.listed.empty());
}

TEST_CASE("a record says when the store read it", "[R73]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    completed_key(client, id_of(1));
    sut->advance(1h);
    const auto looked_up = found(client.lookup(id_of(1)));
    const auto met = standing(client.claim(claim_of(id_of(1))));
    for (const auto& record : {looked_up, met}) {
        CHECK(record.now_ms >= record.created_ms + 3'600'000);
        CHECK(record.now_ms < record.created_ms + 3'660'000);
    }
}

TEST_CASE("the version of the schema is told") {
    const auto kind = GENERATE(Kind::sqlite, Kind::postgres);
    const auto sut = make_store(kind);
    Client client(sut->database());
    CHECK(listed(client).schema_version >= 1);
}

}  // namespace
}  // namespace oncegate::test::conformance_withdraw_test
