// Tests that the instances of one store share the lease for maintenance and the results of a count.
#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_published_counts_pgtest {
namespace {

using namespace std::chrono_literals;

TEST_CASE("another instance reads the published counts with their age") {
    const auto sut = make_store(Kind::postgres);
    const auto other = sut->open();
    Client leader(sut->database());
    Client reader(*other);
    CHECK_FALSE(reader.execute(store::ReadCounts()).counts);

    // Each count has another value, so that exchanged columns are detected.
    for (std::uint32_t number = 0; number < 15; ++number) {
        auto claim = make_claim(make_id(number));
        if (number < 3) claim = with_request(claim);
        require_claimed(leader.claim(claim));
        if (number == 0) leader.execute(store::Reschedule{claim.id, {}, {std::nullopt, make_cause("rejected")}});
        if (number < 6) leader.execute(store::MarkUnknown{make_token(claim), make_cause("reset")});
        if (number > 8) leader.execute(make_completion(make_token(claim), "paid"));
    }
    const auto counted = leader.execute(store::CountRecords()).value();
    sut->advance(1h);
    const auto published = reader.execute(store::ReadCounts());
    CHECK(std::chrono::floor<std::chrono::hours>(published.age) == 1h);
    const auto counts = published.counts.value();
    CHECK(counts.dead_letters == 1);
    CHECK(counts.queued == 2);
    CHECK(counts.blocked() == 3);
    CHECK(counts.unknown == 4);
    CHECK(counts.in_flight == 5);
    CHECK(counts.completed == 6);
    CHECK(counts.used_bytes == counted.used_bytes);
    CHECK(counts.oldest_queued_age == counted.oldest_queued_age);

    sut->advance(-2h);  // Counts from the future would never become stale.
    CHECK_FALSE(reader.execute(store::ReadCounts()).counts);
}

TEST_CASE("an estimate of the unknown records is shown only if it is not zero and no exact count has timed out") {
    store::RecordCounts counts;
    CHECK(counts.if_reliable(0) == 0);
    counts.is_approximate = true;
    CHECK(counts.if_reliable(60'000) == 60'000);
    CHECK_FALSE(counts.if_reliable(0));
    counts.has_timed_out = true;
    CHECK_FALSE(counts.if_reliable(3'412));
}

TEST_CASE("an expiry step reports whether its instance is the leader") {
    const auto sut = make_store(Kind::postgres);
    const auto other = sut->open();
    Client first(sut->database());
    Client second(*other);
    CHECK(first.execute(store::Reap()).is_leader);
    CHECK_FALSE(second.execute(store::Reap()).is_leader);
    CHECK(second.execute(store::ReadCounts()).lease.value() > 0ms);
    sut->advance(1min);
    CHECK(second.execute(store::ReadCounts()).lease.value() < 0ms);
    CHECK(second.execute(store::Reap()).is_leader);
    CHECK_FALSE(first.execute(store::Reap()).is_leader);
}

}  // namespace
}  // namespace oncegate::test::postgres_published_counts_pgtest
