// What the process remembers of finished records: never more bytes than it may, never longer than the store would, and
// nothing before it knows what was withdrawn. Times are made up here; no clock is read.
#include "store/cache/response_cache.hpp"

#include <cstring>
#include <random>

#include "support/catch.hpp"

namespace oncegate::store::cache_response_cache_test {
namespace {

using namespace std::chrono_literals;
using Instant = ResponseCache::Instant;

const Instant start = Instant{} + 1'000h;

RecordId id_of(std::uint32_t number) {
    RecordId id{};
    for (std::size_t at = 0; at < id.size(); ++at)
        id[at] = static_cast<std::uint8_t>((number * 2'654'435'761U + at * 40'503U) >> (at % 4 * 8));
    std::memcpy(id.data(), &number, sizeof number);
    return id;
}

Record completed(std::uint32_t number, std::size_t body_bytes = 10, milliseconds left = 24h) {
    Record record;
    record.id = id_of(number);
    record.route = "create-payment";
    record.state = core::State::completed;
    record.now_ms = 1'700'000'000'000;
    record.expires_ms = record.now_ms + left.count();
    auto response = std::make_shared<core::StoredResponse>();
    response->status = 201;
    response->fields.add("Content-Type", "application/json");
    response->body.assign(body_bytes, 'x');
    response->body_bytes = body_bytes;
    record.response = std::move(response);
    return record;
}

std::shared_ptr<const Record> shared(Record record) { return std::make_shared<const Record>(std::move(record)); }

Invalidations nothing_withdrawn() {
    Invalidations seen;
    seen.now_ms = 1'700'000'000'000;
    seen.schema_version = 1;
    return seen;
}

Invalidations invalidations(std::uint32_t number, std::int64_t at_ms) {
    auto seen = nothing_withdrawn();
    seen.listed.push_back({id_of(number), at_ms});
    return seen;
}

/// A cache that knows at `start` that nothing was withdrawn.
struct Informed {
    explicit Informed(std::size_t bytes = 64U << 20, milliseconds max_age = 2s) : cache({bytes, max_age}) {
        cache.apply_invalidations(nothing_withdrawn(), start, start);
    }
    ResponseCache cache;
};

TEST_CASE("a finished record is given again as it was read and without a copy") {
    Informed informed;
    auto& cache = informed.cache;
    const auto record = shared(completed(1));
    auto not_kept = completed(2);
    not_kept.state = core::State::not_replayable;
    not_kept.response.reset();
    cache.keep(record, start, start);
    cache.keep(shared(not_kept), start, start);
    CHECK(cache.find(id_of(1), start + 1s) == record);
    REQUIRE(cache.find(id_of(2), start + 1s) != nullptr);
    CHECK(cache.find(id_of(3), start + 1s) == nullptr);
    const auto counts = cache.counts();
    CHECK(counts.records == 2);
    CHECK(counts.hits == 2);
    CHECK(counts.misses == 1);
    CHECK(counts.stale == 0);
}

TEST_CASE("only what is finished and has a known life is remembered") {
    Informed informed;
    auto& cache = informed.cache;
    auto record = completed(1);
    SECTION("in flight") { record.state = core::State::in_flight; }
    SECTION("unknown") { record.state = core::State::unknown; }
    SECTION("a tombstone") { record.state = core::State::tombstone; }
    SECTION("completed without its response") { record.response.reset(); }
    SECTION("read at an unknown time") { record.now_ms = 0; }
    SECTION("at its end when it was read") { record.expires_ms = record.now_ms; }
    cache.keep(shared(record), start, start);
    CHECK(cache.find(id_of(1), start) == nullptr);
    CHECK(cache.counts().records == 0);
    CHECK(cache.counts().bytes == 0);
}

TEST_CASE("a record's life is counted from before the store was asked", "[R73][R105]") {
    Informed informed(64U << 20, 1h);
    auto& cache = informed.cache;
    const auto left = GENERATE(1ms, 500ms, 29s);
    cache.keep(shared(completed(1, 10, left)), start, start + left / 2);
    CHECK(cache.find(id_of(1), start + left - 1ns) != nullptr);
    CHECK(cache.find(id_of(1), start + left) == nullptr);
    CHECK(cache.counts().stale == 1);
    CHECK(cache.counts().records == 0);
    cache.keep(shared(completed(1, 10, left)), start, start + left);  // an answer that took as long as the record had
    CHECK(cache.counts().records == 0);
}

TEST_CASE("however long it lives a record is asked for again after half a minute") {
    Informed informed(64U << 20, 1h);
    auto& cache = informed.cache;
    cache.keep(shared(completed(1)), start, start);
    CHECK(cache.find(id_of(1), start + 30s - 1ns) != nullptr);
    CHECK(cache.find(id_of(1), start + 30s) == nullptr);
}

TEST_CASE("nothing is given out before the withdrawals are known nor when they were asked for too long ago") {
    ResponseCache cache({64U << 20, 2s});
    cache.keep(shared(completed(1)), start, start);
    CHECK(cache.find(id_of(1), start) == nullptr);
    CHECK(cache.counts().stale == 1);

    cache.apply_invalidations(nothing_withdrawn(), start, start + 1s);
    cache.keep(shared(completed(1)), start + 1s, start + 1s);
    CHECK(cache.find(id_of(1), start + 2s - 1ns) != nullptr);  // counted from the question, not from the answer
    CHECK(cache.find(id_of(1), start + 2s) == nullptr);
    CHECK(cache.counts().records == 1);  // it is silent, and has forgotten nothing

    cache.apply_invalidations(nothing_withdrawn(), start + 3s, start + 3s);
    CHECK(cache.find(id_of(1), start + 3s) != nullptr);
}

TEST_CASE("a withdrawn record goes and what was asked for before is not taken back") {
    Informed informed;
    auto& cache = informed.cache;
    cache.keep(shared(completed(1)), start, start);
    cache.keep(shared(completed(2)), start, start);
    cache.apply_invalidations(invalidations(1, 5), start + 100ms, start + 200ms);
    CHECK(cache.find(id_of(1), start + 200ms) == nullptr);
    CHECK(cache.find(id_of(2), start + 200ms) != nullptr);

    cache.keep(shared(completed(1)), start + 200ms - 1ns, start + 300ms);
    CHECK(cache.find(id_of(1), start + 300ms) == nullptr);
    const auto next_life = shared(completed(1));
    cache.keep(next_life, start + 200ms, start + 300ms);
    CHECK(cache.find(id_of(1), start + 300ms) == next_life);

    cache.apply_invalidations(invalidations(1, 5), start + 400ms, start + 500ms);  // the same note is still listed
    CHECK(cache.find(id_of(1), start + 500ms) == next_life);
    cache.apply_invalidations(invalidations(1, 6), start + 600ms, start + 700ms);  // withdrawn once more
    CHECK(cache.find(id_of(1), start + 700ms) == nullptr);
}

TEST_CASE("a late fill is refused for as long as it could live") {
    Informed informed(64U << 20, 1h);
    auto& cache = informed.cache;
    cache.apply_invalidations(invalidations(1, 5), start + 1s, start + 1s);
    cache.apply_invalidations(nothing_withdrawn(), start + 30s, start + 30s);
    cache.keep(shared(completed(1)), start + 1s - 1ns, start + 31s - 2ns);
    CHECK(cache.find(id_of(1), start + 31s - 2ns) == nullptr);
    CHECK(cache.counts().records == 0);
}

TEST_CASE("a note that is listed for its whole window takes nothing that was read after it") {
    Informed informed;
    auto& cache = informed.cache;
    cache.apply_invalidations(invalidations(1, 5), start, start + 1ms);
    for (auto now = start + 1s; now < start + 60s; now += 1s) {
        cache.keep(shared(completed(1)), now, now);
        cache.apply_invalidations(invalidations(1, 5), now, now);
        CHECK(cache.find(id_of(1), now) != nullptr);
    }
}

TEST_CASE("everything goes when more was withdrawn than is listed or the schema changed or a reading is long ago") {
    Informed informed;
    auto& cache = informed.cache;
    cache.keep(shared(completed(1)), start, start);
    auto seen = nothing_withdrawn();
    SECTION("too many") { seen.too_many = true; }
    SECTION("migrated") { seen.schema_version = 2; }
    SECTION("by the store's clock notes may have come and gone") { seen.now_ms += 30'001; }
    cache.apply_invalidations(seen, start + 1s, start + 2s);
    CHECK(cache.find(id_of(1), start + 2s) == nullptr);
    CHECK(cache.counts().records == 0);
    CHECK(cache.counts().bytes == 0);
    cache.keep(shared(completed(1)), start + 2s - 1ns, start + 2s);
    CHECK(cache.find(id_of(1), start + 2s) == nullptr);
    cache.keep(shared(completed(1)), start + 2s, start + 2s);
    CHECK(cache.find(id_of(1), start + 2s) != nullptr);
}

TEST_CASE("what this process withdraws itself is gone at once") {
    Informed informed;
    auto& cache = informed.cache;
    cache.keep(shared(completed(1)), start, start);
    cache.invalidate(id_of(1), start + 1s);
    CHECK(cache.find(id_of(1), start + 1s) == nullptr);
    cache.keep(shared(completed(1)), start + 1s - 1ns, start + 1s);
    CHECK(cache.find(id_of(1), start + 1s) == nullptr);
    cache.keep(shared(completed(1)), start + 1s, start + 1s);
    CHECK(cache.find(id_of(1), start + 1s) != nullptr);
}

TEST_CASE("of two readings of a record the later one stays") {
    Informed informed;
    auto& cache = informed.cache;
    const auto later = shared(completed(1));
    cache.keep(later, start + 10ms, start + 20ms);
    cache.keep(shared(completed(1, 5'000)), start, start + 30ms);
    CHECK(cache.find(id_of(1), start + 30ms) == later);
    CHECK(cache.counts().records == 1);
    CHECK(cache.counts().bytes == cached_bytes_of(*later));
}

TEST_CASE("the least recently used record makes room") {
    const auto one = cached_bytes_of(completed(1, 1'000));
    Informed informed(one * 8);
    auto& cache = informed.cache;
    for (std::uint32_t number = 1; number <= 8; ++number) cache.keep(shared(completed(number, 1'000)), start, start);
    REQUIRE(cache.counts().records == 8);
    CHECK(cache.find(id_of(1), start) != nullptr);  // used: 2 is the oldest now
    cache.keep(shared(completed(9, 1'000)), start, start);
    CHECK(cache.find(id_of(2), start) == nullptr);
    CHECK(cache.find(id_of(1), start) != nullptr);
    cache.keep(shared(completed(10, 1'000)), start, start);
    CHECK(cache.find(id_of(3), start) == nullptr);
    CHECK(cache.counts().evictions == 2);
    CHECK(cache.counts().bytes == one * 8);
}

TEST_CASE("a record that would take more than a quarter of its shard is not remembered") {
    constexpr std::size_t bytes = 1U << 20;  // one shard
    Informed informed(bytes);
    auto& cache = informed.cache;
    const auto around = cached_bytes_of(completed(1, 1'000)) - 1'000;
    cache.keep(shared(completed(1, bytes / 4 - around)), start, start);
    cache.keep(shared(completed(2, bytes / 4 - around + 1)), start, start);
    CHECK(cache.find(id_of(1), start) != nullptr);
    CHECK(cache.find(id_of(2), start) == nullptr);
    CHECK(cache.counts().evictions == 0);
}

TEST_CASE("whatever is put in the bytes stay within the bound and add up") {
    const std::size_t bound = GENERATE(64U << 10, 1U << 20, 9U << 20, 64U << 20);
    Informed informed(bound);
    auto& cache = informed.cache;
    std::mt19937 random(7);
    const auto pick = [&](std::uint32_t below) {
        return std::uniform_int_distribution<std::uint32_t>(0, below - 1)(random);
    };
    for (int step = 0; step < 4'000; ++step) {
        auto record = shared(completed(pick(1'000), pick(pick(8) == 0 ? 300'000 : 3'000)));
        const auto asked = start + std::chrono::microseconds(step);
        cache.keep(std::move(record), asked, asked);
        if (pick(16) == 0) cache.invalidate(id_of(pick(1'000)), asked);
        REQUIRE(cache.counts().bytes <= bound);
    }
    std::size_t bytes = 0;
    std::size_t records = 0;
    for (std::uint32_t number = 0; number < 1'000; ++number) {
        const auto kept = cache.find(id_of(number), start + 1s);
        if (kept == nullptr) continue;
        ++records;
        bytes += cached_bytes_of(*kept);
    }
    CHECK(cache.counts().bytes == bytes);
    CHECK(cache.counts().records == records);
    CHECK(records > 0);
}

}  // namespace
}  // namespace oncegate::store::cache_response_cache_test
