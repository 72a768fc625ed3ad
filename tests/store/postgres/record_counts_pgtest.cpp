// Tests the record counts by state. Unfinished records are counted exactly, because an operator must see a single
// unknown outcome among any number of completed records.
#include <fmt/format.h>

#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_record_counts_pgtest {
namespace {

using store::WriteResult;
using namespace std::chrono_literals;

constexpr std::uint64_t completed_count = 50'000;

/// Inserts `completed_count` completed records and two unknown ones. One of the two is marked as unknown, and the other
/// has an expired lease.
void fill(const StoreUnderTest& sut) {
    store_query(fmt::format(R"(
        SET search_path TO {};
        INSERT INTO records (id, owner, fingerprint, route, state, created_ms, lease_until_ms, expires_ms, ttl_ms,
                             tombstone_ms, full_id)
        SELECT sha256(int4send(n)), int4send(n), sha256('request'), 'payments',
               CASE n WHEN 20000 THEN 'in_flight' WHEN 30000 THEN 'unknown' ELSE 'completed' END::record_state,
               now_ms() - 2000, now_ms() - 1000, now_ms() + 86400000, 86400000, 0, ''
        FROM generate_series(1, {}) n
    )",
                            table_path(sut.schema()), completed_count + 2));
}

/// Creates an unknown record with a stored request.
void add_failed_delivery(Client& client, std::uint32_t number) {
    const auto claim = with_request(make_claim(make_id(number)));
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
}

TEST_CASE("a few unknown records among many completed ones are counted exactly") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    fill(*sut);
    require_claimed(client.claim(make_claim(make_id(1))));
    add_failed_delivery(client, 2);  // awaits a retry, so it counts as in flight
    add_failed_delivery(client, 3);
    REQUIRE(client.execute(store::Reschedule{make_id(3), {}, {std::nullopt, make_cause("retries exhausted")}}) ==
            WriteResult::applied);

    const auto counts = client.execute(store::CountRecords{});
    REQUIRE(counts);
    CHECK(counts->unknown == 3);
    CHECK(counts->in_flight == 2);
    CHECK(counts->completed > completed_count / 2);
    CHECK(counts->completed < completed_count * 2);
}

TEST_CASE("the number of blocked keys is not shown as zero if there are too many open records to count") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    store_query(fmt::format(R"(
        SET search_path TO {};
        INSERT INTO records (id, owner, fingerprint, route, created_ms, lease_until_ms, expires_ms, ttl_ms,
                             tombstone_ms, full_id)
        SELECT sha256(int4send(n)), '', '', 'payments', now_ms(), now_ms() + 3600000, now_ms() + 86400000, 1, 0, ''
        FROM generate_series(1, {}) n
    )",
                            table_path(sut->schema()), 2 * store::max_exact_count));
    const auto counted = client.execute(store::CountRecords{}).value();
    for (const auto& counts : {counted, client.execute(store::ReadCounts()).counts.value()}) {
        CHECK(counts.in_flight > store::max_exact_count);
        CHECK_FALSE(counts.if_reliable(counts.blocked()));
    }
}

TEST_CASE("every instance counts a small table exactly, by effective state") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    CHECK(client.execute(store::CountRecords{}).value().completed == 0);
    // Records 1 and 2 expire. Record 1 has a tombstone period, and record 3 is not replayable.
    for (std::uint32_t number = 1; number <= 6; ++number) {
        auto claim = make_claim(make_id(number));
        if (number <= 2) claim.ttl = 1h;
        if (number == 1) claim.tombstone = 24h;
        require_claimed(client.claim(claim));
        auto completion = make_completion(make_token(claim), "done");
        if (number == 3) completion.state = core::State::not_replayable;
        REQUIRE(write_status(client.complete(completion)) == WriteResult::applied);
    }
    sut->advance(1h);
    require_claimed(client.claim(make_claim(make_id(7))));
    if (GENERATE(false, true)) reap_all(client);

    const auto other_database = sut->open();
    Client other(*other_database);
    for (auto* instance : {&client, &other}) {
        const auto counts = instance->execute(store::CountRecords{}).value();
        CHECK(counts.in_flight == 1);
        CHECK(counts.unknown == 0);
        CHECK(counts.completed == 3);
        CHECK(counts.not_replayable == 1);
        CHECK(counts.tombstones == 1);
    }
}

}  // namespace
}  // namespace oncegate::test::postgres_record_counts_pgtest
