// Tests the response cache: size limits, entry lifetimes and invalidation. All times are simulated.
#include "store/cache/response_cache.hpp"

#include <cstring>
#include <random>

#include "support/catch.hpp"

namespace oncegate::store::cache_response_cache_test {
namespace {

using namespace std::chrono_literals;
using Instant = ResponseCache::Instant;

const Instant start = Instant{} + 1'000h;

RecordId make_id(std::uint32_t number) {
    RecordId id{};
    for (std::size_t index = 0; index < id.size(); ++index)
        id[index] = static_cast<std::uint8_t>((number * 2'654'435'761U + index * 40'503U) >> (index % 4 * 8));
    std::memcpy(id.data(), &number, sizeof number);
    return id;
}

Record completed_record(std::uint32_t number, std::size_t body_bytes = 10, milliseconds remaining_ttl = 24h) {
    Record record;
    record.id = make_id(number);
    record.route = "create-payment";
    record.state = core::State::completed;
    record.now_ms = 1'700'000'000'000;
    record.expires_ms = record.now_ms + remaining_ttl.count();
    auto response = std::make_shared<core::StoredResponse>();
    response->status = 201;
    response->fields.add("Content-Type", "application/json");
    response->body.assign(body_bytes, 'x');
    response->body_bytes = body_bytes;
    record.response = std::move(response);
    return record;
}

std::shared_ptr<const Record> shared(Record record) { return std::make_shared<const Record>(std::move(record)); }

Invalidations no_invalidations() {
    Invalidations poll;
    poll.now_ms = 1'700'000'000'000;
    poll.schema_version = 1;
    return poll;
}

Invalidations invalidations(std::uint32_t number, std::int64_t at_ms) {
    auto poll = no_invalidations();
    poll.listed.push_back({make_id(number), at_ms});
    return poll;
}

/// A cache whose first poll, at `start`, found no invalidations.
struct CacheFixture {
    explicit CacheFixture(std::size_t bytes = 64U << 20, milliseconds max_age = 2s) : cache({bytes, max_age}) {
        cache.apply_invalidations(no_invalidations(), start, start);
    }
    ResponseCache cache;
};

TEST_CASE("a resized cache evicts its oldest entries in steps, and grows back to its configured size") {
    const auto entry_bytes = cache_entry_size(completed_record(0));
    CacheFixture fixture(1000 * entry_bytes);
    auto& cache = fixture.cache;
    const auto insert = [&](std::uint32_t first, std::uint32_t end) {
        for (auto number = first; number < end; ++number) cache.insert(shared(completed_record(number)), start, start);
    };
    insert(0, 1000);
    REQUIRE(cache.counts().records == 1000);

    REQUIRE_FALSE(cache.resize(10 * entry_bytes));
    const auto remaining = cache.counts().records;
    insert(1000, 1001);
    CHECK(cache.counts().records == remaining);  // An insertion neither adds to the excess nor removes it.
    for (int step = 0; !cache.resize(10 * entry_bytes); ++step) REQUIRE(step < 1000);
    CHECK(cache.counts().records == 10);
    CHECK(cache.counts().evictions == 991);
    CHECK(cache.find(make_id(990), start) == nullptr);
    CHECK(cache.find(make_id(991), start) != nullptr);

    CHECK(cache.resize(0));
    insert(0, 10);
    CHECK(cache.counts().bytes == 0);

    CHECK(cache.resize(UINT64_MAX));
    insert(0, 1100);
    CHECK(cache.counts().records == 1000);
}

TEST_CASE("the cache returns a finished record without copying it") {
    CacheFixture fixture;
    auto& cache = fixture.cache;
    const auto record = shared(completed_record(1));
    auto not_replayable = completed_record(2);
    not_replayable.state = core::State::not_replayable;
    not_replayable.response.reset();
    cache.insert(record, start, start);
    cache.insert(shared(not_replayable), start, start);
    CHECK(cache.find(make_id(1), start + 1s) == record);
    REQUIRE(cache.find(make_id(2), start + 1s) != nullptr);
    CHECK(cache.find(make_id(3), start + 1s) == nullptr);
    const auto counts = cache.counts();
    CHECK(counts.records == 2);
    CHECK(counts.hits == 2);
    CHECK(counts.misses == 1);
    CHECK(counts.stale == 0);
}

TEST_CASE("only finished records with a known remaining lifetime are cached") {
    CacheFixture fixture;
    auto& cache = fixture.cache;
    auto record = completed_record(1);
    SECTION("in flight") { record.state = core::State::in_flight; }
    SECTION("unknown") { record.state = core::State::unknown; }
    SECTION("tombstone") { record.state = core::State::tombstone; }
    SECTION("completed without a response") { record.response.reset(); }
    SECTION("no read timestamp") { record.now_ms = 0; }
    SECTION("already expired when read") { record.expires_ms = record.now_ms; }
    cache.insert(shared(record), start, start);
    CHECK(cache.find(make_id(1), start) == nullptr);
    CHECK(cache.counts().records == 0);
    CHECK(cache.counts().bytes == 0);
}

TEST_CASE("a cache entry's lifetime is measured from the start of the store query") {
    CacheFixture fixture(64U << 20, 1h);
    auto& cache = fixture.cache;
    const auto remaining_ttl = GENERATE(1ms, 500ms, 29s);
    cache.insert(shared(completed_record(1, 10, remaining_ttl)), start, start + remaining_ttl / 2);
    CHECK(cache.find(make_id(1), start + remaining_ttl - 1ns) != nullptr);
    CHECK(cache.find(make_id(1), start + remaining_ttl) == nullptr);
    CHECK(cache.counts().stale == 1);
    CHECK(cache.counts().records == 0);
    cache.insert(shared(completed_record(1, 10, remaining_ttl)), start,
                 start + remaining_ttl);  // expired during the query
    CHECK(cache.counts().records == 0);
}

TEST_CASE("a cache entry expires after 30 seconds regardless of the record's TTL") {
    CacheFixture fixture(64U << 20, 1h);
    auto& cache = fixture.cache;
    cache.insert(shared(completed_record(1)), start, start);
    CHECK(cache.find(make_id(1), start + 30s - 1ns) != nullptr);
    CHECK(cache.find(make_id(1), start + 30s) == nullptr);
}

TEST_CASE("the cache serves records only if the store was recently polled for invalidations") {
    ResponseCache cache({64U << 20, 2s});
    cache.insert(shared(completed_record(1)), start, start);
    CHECK(cache.find(make_id(1), start) == nullptr);
    CHECK(cache.counts().stale == 1);

    cache.apply_invalidations(no_invalidations(), start, start + 1s);
    cache.insert(shared(completed_record(1)), start + 1s, start + 1s);
    CHECK(cache.find(make_id(1), start + 2s - 1ns) != nullptr);  // max_age counts from the start of the poll
    CHECK(cache.find(make_id(1), start + 2s) == nullptr);
    CHECK(cache.counts().records == 1);  // the entry is retained but not served

    cache.apply_invalidations(no_invalidations(), start + 3s, start + 3s);
    CHECK(cache.find(make_id(1), start + 3s) != nullptr);
}

TEST_CASE("an invalidation removes the cache entry and prevents earlier store reads from being cached") {
    CacheFixture fixture;
    auto& cache = fixture.cache;
    cache.insert(shared(completed_record(1)), start, start);
    cache.insert(shared(completed_record(2)), start, start);
    cache.apply_invalidations(invalidations(1, 5), start + 100ms, start + 200ms);
    CHECK(cache.find(make_id(1), start + 200ms) == nullptr);
    CHECK(cache.find(make_id(2), start + 200ms) != nullptr);

    cache.insert(shared(completed_record(1)), start + 200ms - 1ns, start + 300ms);
    CHECK(cache.find(make_id(1), start + 300ms) == nullptr);
    const auto recreated = shared(completed_record(1));
    cache.insert(recreated, start + 200ms, start + 300ms);
    CHECK(cache.find(make_id(1), start + 300ms) == recreated);

    cache.apply_invalidations(invalidations(1, 5), start + 400ms, start + 500ms);  // the same invalidation
    CHECK(cache.find(make_id(1), start + 500ms) == recreated);
    cache.apply_invalidations(invalidations(1, 6), start + 600ms, start + 700ms);  // a second deletion
    CHECK(cache.find(make_id(1), start + 700ms) == nullptr);
}

TEST_CASE("a store read that predates an invalidation stays uncacheable for the maximum cache entry lifetime") {
    CacheFixture fixture(64U << 20, 1h);
    auto& cache = fixture.cache;
    cache.apply_invalidations(invalidations(1, 5), start + 1s, start + 1s);
    cache.apply_invalidations(no_invalidations(), start + 30s, start + 30s);
    cache.insert(shared(completed_record(1)), start + 1s - 1ns, start + 31s - 2ns);
    CHECK(cache.find(make_id(1), start + 31s - 2ns) == nullptr);
    CHECK(cache.counts().records == 0);
}

TEST_CASE("receiving an invalidation again does not evict a record that was read after that invalidation") {
    CacheFixture fixture;
    auto& cache = fixture.cache;
    cache.apply_invalidations(invalidations(1, 5), start, start + 1ms);
    for (auto now = start + 1s; now < start + 60s; now += 1s) {
        cache.insert(shared(completed_record(1)), now, now);
        cache.apply_invalidations(invalidations(1, 5), now, now);
        CHECK(cache.find(make_id(1), now) != nullptr);
    }
}

TEST_CASE("the cache is cleared if polling the store may have missed an invalidation") {
    CacheFixture fixture;
    auto& cache = fixture.cache;
    cache.insert(shared(completed_record(1)), start, start);
    auto poll = no_invalidations();
    SECTION("too many invalidations to list") { poll.too_many = true; }
    SECTION("the schema version changed") { poll.schema_version = 2; }
    SECTION("the previous poll is too old by the store's clock") { poll.now_ms += 30'001; }
    cache.apply_invalidations(poll, start + 1s, start + 2s);
    CHECK(cache.find(make_id(1), start + 2s) == nullptr);
    CHECK(cache.counts().records == 0);
    CHECK(cache.counts().bytes == 0);
    cache.insert(shared(completed_record(1)), start + 2s - 1ns, start + 2s);
    CHECK(cache.find(make_id(1), start + 2s) == nullptr);
    cache.insert(shared(completed_record(1)), start + 2s, start + 2s);
    CHECK(cache.find(make_id(1), start + 2s) != nullptr);
}

TEST_CASE("a cache invalidation by the same instance takes effect immediately") {
    CacheFixture fixture;
    auto& cache = fixture.cache;
    cache.insert(shared(completed_record(1)), start, start);
    cache.invalidate(make_id(1), start + 1s);
    CHECK(cache.find(make_id(1), start + 1s) == nullptr);
    cache.insert(shared(completed_record(1)), start + 1s - 1ns, start + 1s);
    CHECK(cache.find(make_id(1), start + 1s) == nullptr);
    cache.insert(shared(completed_record(1)), start + 1s, start + 1s);
    CHECK(cache.find(make_id(1), start + 1s) != nullptr);
}

TEST_CASE("an older read does not replace a newer cache entry") {
    CacheFixture fixture;
    auto& cache = fixture.cache;
    const auto later = shared(completed_record(1));
    cache.insert(later, start + 10ms, start + 20ms);
    cache.insert(shared(completed_record(1, 5'000)), start, start + 30ms);
    CHECK(cache.find(make_id(1), start + 30ms) == later);
    CHECK(cache.counts().records == 1);
    CHECK(cache.counts().bytes == cache_entry_size(*later));
}

TEST_CASE("a full cache evicts the least recently used record") {
    const auto entry_size = cache_entry_size(completed_record(1, 1'000));
    CacheFixture fixture(entry_size * 8);
    auto& cache = fixture.cache;
    for (std::uint32_t number = 1; number <= 8; ++number)
        cache.insert(shared(completed_record(number, 1'000)), start, start);
    REQUIRE(cache.counts().records == 8);
    CHECK(cache.find(make_id(1), start) != nullptr);  // makes record 2 the least recently used
    cache.insert(shared(completed_record(9, 1'000)), start, start);
    CHECK(cache.find(make_id(2), start) == nullptr);
    CHECK(cache.find(make_id(1), start) != nullptr);
    cache.insert(shared(completed_record(10, 1'000)), start, start);
    CHECK(cache.find(make_id(3), start) == nullptr);
    CHECK(cache.counts().evictions == 2);
    CHECK(cache.counts().bytes == entry_size * 8);
}

TEST_CASE("a record larger than a quarter of its shard is not cached") {
    // A cache of this size has a single shard, so the largest cacheable entry is bytes / 4.
    constexpr std::size_t bytes = 1U << 20;
    CacheFixture fixture(bytes);
    auto& cache = fixture.cache;
    const auto overhead = cache_entry_size(completed_record(1, 1'000)) - 1'000;
    cache.insert(shared(completed_record(1, bytes / 4 - overhead)), start, start);
    cache.insert(shared(completed_record(2, bytes / 4 - overhead + 1)), start, start);
    CHECK(cache.find(make_id(1), start) != nullptr);
    CHECK(cache.find(make_id(2), start) == nullptr);
    CHECK(cache.counts().evictions == 0);
}

TEST_CASE("trailers count toward the size of a cache entry") {
    auto record = completed_record(1);
    const auto size = cache_entry_size(record);
    auto response = std::make_shared<core::StoredResponse>(*record.response);
    response->trailers.add("grpc-message", std::string(5'000, 'x'));
    record.response = std::move(response);
    CHECK(cache_entry_size(record) >= size + 5'000);
}

TEST_CASE("the cache size stays accurate and within its limit under random operations") {
    const std::size_t bound = GENERATE(64U << 10, 1U << 20, 9U << 20, 64U << 20);
    CacheFixture fixture(bound);
    auto& cache = fixture.cache;
    std::mt19937 random(7);
    const auto pick = [&](std::uint32_t limit) {
        return std::uniform_int_distribution<std::uint32_t>(0, limit - 1)(random);
    };
    for (int step = 0; step < 4'000; ++step) {
        auto record = shared(completed_record(pick(1'000), pick(pick(8) == 0 ? 300'000 : 3'000)));
        const auto now = start + std::chrono::microseconds(step);
        cache.insert(std::move(record), now, now);
        if (pick(16) == 0) cache.invalidate(make_id(pick(1'000)), now);
        REQUIRE(cache.counts().bytes <= bound);
    }
    std::size_t bytes = 0;
    std::size_t records = 0;
    for (std::uint32_t number = 0; number < 1'000; ++number) {
        const auto cached = cache.find(make_id(number), start + 1s);
        if (cached == nullptr) continue;
        ++records;
        bytes += cache_entry_size(*cached);
    }
    CHECK(cache.counts().bytes == bytes);
    CHECK(cache.counts().records == records);
    CHECK(records > 0);
}

}  // namespace
}  // namespace oncegate::store::cache_response_cache_test
