// Tests the response cache: size limits, entry lifetimes and invalidation.
#include "store/cache/response_cache.hpp"

#include <cstring>
#include <random>
#include <thread>

#include "support/catch.hpp"

namespace oncegate::store::cache_response_cache_test {
namespace {

using namespace std::chrono_literals;
using Clock = ResponseCache::Clock;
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

TEST_CASE("a resized cache evicts its oldest entries in steps, and grows back to its configured size") {
    const auto entry_bytes = cache_entry_size(completed_record(0));
    ResponseCache cache({1000 * entry_bytes, 2s});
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
    ResponseCache cache({64U << 20, 2s});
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
    ResponseCache cache({64U << 20, 2s});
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
    ResponseCache cache({64U << 20, 1h});
    const auto lifetime = GENERATE(1ms, 500ms, 29s);
    const auto remaining_ttl = lifetime + 1ms;  // The read may have happened at the end of the store's millisecond.
    cache.insert(shared(completed_record(1, 10, remaining_ttl)), start, start + lifetime / 2);
    CHECK(cache.find(make_id(1), start + lifetime - 1ns) != nullptr);
    CHECK(cache.find(make_id(1), start + lifetime) == nullptr);
    CHECK(cache.counts().stale == 1);
    CHECK(cache.counts().records == 0);
    cache.insert(shared(completed_record(1, 10, remaining_ttl)), start,
                 start + lifetime);  // expired during the query
    CHECK(cache.counts().records == 0);
}

TEST_CASE("a cache entry expires max_age after its read began, even if it is used") {
    ResponseCache cache({64U << 20, 2s});
    cache.insert(shared(completed_record(1)), start, start + 1s);
    CHECK(cache.find(make_id(1), start + 2s - 1ns) != nullptr);
    CHECK(cache.find(make_id(1), start + 2s) == nullptr);
    cache.insert(shared(completed_record(1)), start, start + 2s);
    CHECK(cache.counts().records == 0);
}

TEST_CASE("an invalidation removes its entry and prevents earlier reads from being cached") {
    ResponseCache cache({64U << 20, 2s});
    cache.insert(shared(completed_record(1)), start, start);
    cache.insert(shared(completed_record(2)), start, start);
    cache.invalidate(make_id(1), start + 1s);
    CHECK(cache.find(make_id(2), start + 1s) != nullptr);
    CHECK(cache.find(make_id(1), start + 1s) == nullptr);
    cache.insert(shared(completed_record(1)), start + 1s - 1ns, start + 1s);
    CHECK(cache.find(make_id(1), start + 1s) == nullptr);
    cache.insert(shared(completed_record(1)), start + 1s, start + 1s);
    CHECK(cache.find(make_id(1), start + 1s) != nullptr);
}

TEST_CASE("an older read does not replace a newer cache entry") {
    ResponseCache cache({64U << 20, 2s});
    const auto later = shared(completed_record(1));
    cache.insert(later, start + 10ms, start + 20ms);
    cache.insert(shared(completed_record(1, 5'000)), start, start + 30ms);
    CHECK(cache.find(make_id(1), start + 30ms) == later);
    CHECK(cache.counts().records == 1);
    CHECK(cache.counts().bytes == cache_entry_size(*later));
}

TEST_CASE("a full cache evicts the least recently used record") {
    const auto entry_size = cache_entry_size(completed_record(1, 1'000));
    ResponseCache cache({entry_size * 8, 2s});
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
    ResponseCache cache({bytes, 2s});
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
    ResponseCache cache({bound, 2s});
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

TEST_CASE("the cache supports concurrent use by several threads") {
    constexpr milliseconds max_age = 1h;
    ResponseCache cache({1U << 20, max_age});
    std::atomic<bool> stop = false;
    const auto random_record = [](std::mt19937& random) {
        const auto number = std::uniform_int_distribution<std::uint32_t>(0, 199)(random);
        return shared(completed_record(number, std::size_t{number} * 100));
    };
    std::atomic<int> violations = 0;
    std::atomic<int> hits = 0;
    const auto read_records = [&](unsigned seed) {
        std::mt19937 random(seed);
        while (!stop) {
            const auto expected = random_record(random);
            const auto started = Clock::now();
            const auto cached = cache.find(expected->id, started);
            if (cached == nullptr) {
                cache.insert(expected, started, Clock::now());
                continue;
            }
            ++hits;
            if (cached->response->body != expected->response->body) ++violations;
        }
    };
    std::vector<std::jthread> threads;
    for (unsigned seed = 1; seed <= 3; ++seed) threads.emplace_back(read_records, seed);
    std::mt19937 random(4);
    for (int round = 0; round < 300; ++round) {
        cache.invalidate(random_record(random)->id, Clock::now());
        if (cache.counts().bytes > 1U << 20) ++violations;
        std::this_thread::yield();
    }
    const auto deadline = Clock::now() + 20s;
    while (hits < 1'000 && Clock::now() < deadline) std::this_thread::yield();
    stop = true;
    threads.clear();
    CHECK(violations == 0);
    CHECK(hits >= 1'000);
}

}  // namespace
}  // namespace oncegate::store::cache_response_cache_test
