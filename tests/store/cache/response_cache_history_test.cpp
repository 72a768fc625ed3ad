// Checks that the cache never serves a record max_age or more after its deletion was committed, for any order and
// timing of fills, polls and deletions. The tests use simulated time and a minimal fake store.
#include <algorithm>
#include <random>
#include <thread>

#include "store/cache/response_cache.hpp"
#include "support/catch.hpp"

namespace oncegate::store::cache_response_cache_history_test {
namespace {

using namespace std::chrono_literals;
using Instant = ResponseCache::Instant;
using Clock = ResponseCache::Clock;

const Instant epoch = Instant{} + 1'000h;
constexpr std::int64_t epoch_ms = 1'700'000'000'000;

/// A fake store with a single key. Each deletion replaces the key's record with a new one, called an incarnation.
class OneKeyStore {
 public:
    /// Converts `now` to the store's clock, which shift_clock() can offset.
    std::int64_t store_ms(Instant now) const {
        return epoch_ms + std::chrono::duration_cast<milliseconds>(now - epoch + clock_offset_).count();
    }
    void shift_clock(milliseconds offset) { clock_offset_ += offset; }

    static RecordId id() {
        RecordId id{};
        id.fill(7);
        return id;
    }

    /// Returns the current incarnation as a completed record. `attempt` holds the incarnation number.
    std::shared_ptr<const Record> read(Instant now) const {
        Record record;
        record.id = id();
        record.state = core::State::completed;
        record.attempt = static_cast<std::uint32_t>(deleted_at_.size());
        record.now_ms = store_ms(now);
        record.expires_ms = record.now_ms + 3'600'000;
        record.response = std::make_shared<core::StoredResponse>();
        return std::make_shared<const Record>(std::move(record));
    }

    /// Deletes the current incarnation. The transaction read its timestamp `commit_delay` before it commits at `now`.
    void delete_record(Instant now, milliseconds commit_delay = 0ms) {
        at_ms_ = std::max(store_ms(now - commit_delay), at_ms_ + 1);
        deleted_at_.push_back(now);
    }

    Invalidations list(Instant now) const {
        Invalidations invalidations;
        invalidations.now_ms = store_ms(now);
        invalidations.schema_version = 1;
        if (!deleted_at_.empty() && at_ms_ > invalidations.now_ms - invalidation_window.count())
            invalidations.listed.push_back({id(), at_ms_});
        return invalidations;
    }

    /// Returns when the incarnation was deleted, or Instant::max() if it still exists.
    Instant deletion_time(std::uint32_t incarnation) const {
        return incarnation < deleted_at_.size() ? deleted_at_[incarnation] : Instant::max();
    }

 private:
    std::vector<Instant> deleted_at_;
    std::int64_t at_ms_ = 0;
    milliseconds clock_offset_{0};
};

void check_staleness(ResponseCache& cache, const OneKeyStore& store, Instant now, milliseconds max_age, int& hits) {
    const auto record = cache.find(OneKeyStore::id(), now);
    if (record == nullptr) return;
    ++hits;
    const auto end = store.deletion_time(record->attempt);
    if (end != Instant::max() && now >= end + max_age)
        FAIL("record served " << (now - end) / 1ms << " ms after its deletion");
}

std::uint32_t pick(std::mt19937& random, std::uint32_t limit) {
    return std::uniform_int_distribution<std::uint32_t>(0, limit - 1)(random);
}

TEST_CASE("the cache staleness limit holds for every order of insertions, invalidation polls and a deletion") {
    const auto [tick, max_age] = GENERATE(table<milliseconds, milliseconds>({
        {1ms, 2'000ms},
        {300ms, 2'000ms},
        {900ms, 2'000ms},
        {7'000ms, 25'000ms},
    }));
    int hits = 0;
    int histories = 0;
    // Actor 0 runs two fills and actor 1 runs three polls, each in three steps: start, read the store, update the
    // cache. Actor 2 deletes the record.
    std::vector<int> order;
    order.insert(order.end(), 6, 0);
    order.insert(order.end(), 9, 1);
    order.push_back(2);
    do {
        ++histories;
        ResponseCache cache({1U << 20, max_age});
        cache.apply_invalidations(OneKeyStore().list(epoch), epoch, epoch);
        OneKeyStore store;
        int fill = 0;
        int poll = 0;
        Instant fill_started;
        Instant poll_started;
        std::shared_ptr<const Record> read;
        Invalidations invalidations;
        auto now = epoch;
        for (const auto actor : order) {
            now += tick;
            if (actor == 2) store.delete_record(now);
            if (actor == 0) {
                const int step = fill++ % 3;
                if (step == 0) fill_started = now;
                if (step == 1) read = store.read(now);
                if (step == 2) cache.insert(read, fill_started, now);
            }
            if (actor == 1) {
                const int step = poll++ % 3;
                if (step == 0) poll_started = now;
                if (step == 1) invalidations = store.list(now);
                if (step == 2) cache.apply_invalidations(invalidations, poll_started, now);
            }
            check_staleness(cache, store, now, max_age, hits);
        }
    } while (std::next_permutation(order.begin(), order.end()));
    CHECK(histories == 80'080);
    CHECK(hits > 0);
}

/// Each seed simulates ten minutes with process pauses, slow queries, repeated deletions, and either delayed commits or
/// jumps of the store's clock.
TEST_CASE("the cache staleness limit holds in long operation sequences with random delays") {
    constexpr milliseconds max_age = 2s;
    int hits = 0;
    for (unsigned seed = 1; seed <= 300; ++seed) {
        std::mt19937 random(seed);
        const auto random_duration = [&](milliseconds min, milliseconds max) {
            return min + milliseconds(std::uniform_int_distribution<std::int64_t>(0, (max - min).count())(random));
        };
        ResponseCache cache({1U << 20, max_age});
        OneKeyStore store;
        struct Fill {
            Instant started, read_at, insert_at;
            std::shared_ptr<const Record> read;
        };
        std::vector<Fill> fills;
        Instant poll_started, poll_read_at, poll_finished = epoch;
        Invalidations invalidations = store.list(epoch);
        bool listed = true;
        auto next_deletion = epoch + random_duration(1s, 60s);
        for (auto now = epoch; now < epoch + 10min; now += random_duration(1ms, 300ms)) {
            if (random() % 2'000 == 0) now += random_duration(1s, 90s);  // simulates a process pause
            if (seed % 2 == 1 && random() % 500 == 0) store.shift_clock(random_duration(-120s, 120s));
            if (now >= next_deletion) {
                store.delete_record(now, seed % 2 == 0 ? random_duration(0ms, 29'000ms) : 0ms);
                next_deletion = now + random_duration(1ms, 40s);
            }
            if (fills.size() < 3 && random() % 4 == 0) {
                const auto read_at = now + random_duration(0ms, random() % 8 == 0 ? 40'000ms : 400ms);
                fills.push_back(
                    {now, read_at, read_at + random_duration(0ms, random() % 8 == 0 ? 40'000ms : 400ms), nullptr});
            }
            for (auto& fill : fills) {
                if (!fill.read && now >= fill.read_at)
                    fill.read = store.read(now);
                else if (fill.read && now >= fill.insert_at)
                    cache.insert(fill.read, fill.started, now);
            }
            std::erase_if(fills, [&](const Fill& fill) { return fill.read && now >= fill.insert_at; });
            if (!listed && now >= poll_read_at) {
                invalidations = store.list(now);
                listed = true;
            } else if (listed && now >= poll_finished) {
                cache.apply_invalidations(invalidations, poll_started, now);
                poll_started = now + max_age / 3;
                poll_read_at = poll_started + random_duration(0ms, random() % 16 == 0 ? 50'000ms : 100ms);
                poll_finished = poll_read_at + random_duration(0ms, random() % 16 == 0 ? 50'000ms : 100ms);
                listed = false;
            }
            check_staleness(cache, store, now, max_age, hits);
        }
    }
    CHECK(hits > 10'000);
}

TEST_CASE("the cache supports concurrent use by several threads") {
    constexpr milliseconds max_age = 1h;
    ResponseCache cache({1U << 20, max_age});
    std::atomic<bool> stop = false;
    const auto completed_record = [](std::uint32_t number) {
        Record record;
        record.id.fill(static_cast<std::uint8_t>(number));
        record.state = core::State::completed;
        record.now_ms = 1;
        record.expires_ms = 3'600'000;
        auto response = std::make_shared<core::StoredResponse>();
        response->body.assign(number * 100, static_cast<char>(number));
        record.response = std::move(response);
        return std::make_shared<const Record>(std::move(record));
    };
    std::atomic<int> violations = 0;
    std::atomic<int> hits = 0;
    const auto read_records = [&](unsigned seed) {
        std::mt19937 random(seed);
        while (!stop) {
            const auto expected = completed_record(pick(random, 200));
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
    Invalidations invalidations;
    for (std::int64_t round = 1; round <= 300; ++round) {
        const auto started = Clock::now();
        invalidations.now_ms = round;
        invalidations.too_many = random() % 50 == 0;
        if (invalidations.listed.size() == 50) invalidations.listed.clear();
        invalidations.listed.push_back({completed_record(pick(random, 200))->id, round});
        cache.apply_invalidations(invalidations, started, Clock::now());
        cache.invalidate(completed_record(pick(random, 200))->id, Clock::now());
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
}  // namespace oncegate::store::cache_response_cache_history_test
