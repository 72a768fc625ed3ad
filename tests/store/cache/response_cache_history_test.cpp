// The promise of the cache over histories: no record is given out later than max_age after its withdrawal was
// committed, in whatever order and with whatever delays questions, answers, fills and withdrawals come. In made-up
// time, against a store of a few lines.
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

/// One key: lives that follow each other, and the withdrawals that end them.
class OneKeyStore {
 public:
    /// By its own clock, which can be set.
    std::int64_t store_ms(Instant now) const {
        return epoch_ms + std::chrono::duration_cast<milliseconds>(now - epoch + clock_is_ahead_).count();
    }
    void set_clock(milliseconds by) { clock_is_ahead_ += by; }

    static RecordId id() {
        RecordId id{};
        id.fill(7);
        return id;
    }

    /// The present life as a completed record; its number is its attempt.
    std::shared_ptr<const Record> read(Instant now) const {
        Record record;
        record.id = id();
        record.state = core::State::completed;
        record.attempt = static_cast<std::uint32_t>(ended_.size());
        record.now_ms = store_ms(now);
        record.expires_ms = record.now_ms + 3'600'000;
        record.response = std::make_shared<core::StoredResponse>();
        return std::make_shared<const Record>(std::move(record));
    }

    /// Ends the present life. `late`: for how long the transaction had its time before it was committed.
    void delete_record(Instant now, milliseconds late = 0ms) {
        at_ms_ = std::max(store_ms(now - late), at_ms_ + 1);
        ended_.push_back(now);
    }

    Invalidations list(Instant now) const {
        Invalidations seen;
        seen.now_ms = store_ms(now);
        seen.schema_version = 1;
        if (!ended_.empty() && at_ms_ > seen.now_ms - invalidation_window.count())
            seen.listed.push_back({id(), at_ms_});
        return seen;
    }

    /// When the life of this number was withdrawn; a time that never comes while it is the present one.
    Instant end_of(std::uint32_t life) const { return life < ended_.size() ? ended_[life] : Instant::max(); }

 private:
    std::vector<Instant> ended_;
    std::int64_t at_ms_ = 0;
    milliseconds clock_is_ahead_{0};
};

void check_promise(ResponseCache& cache, const OneKeyStore& store, Instant now, milliseconds max_age, int& given) {
    const auto record = cache.find(OneKeyStore::id(), now);
    if (record == nullptr) return;
    ++given;
    const auto end = store.end_of(record->attempt);
    if (end != Instant::max() && now >= end + max_age) FAIL("given " << (now - end) / 1ms << " ms after its end");
}

std::uint32_t pick(std::mt19937& random, std::uint32_t below) {
    return std::uniform_int_distribution<std::uint32_t>(0, below - 1)(random);
}

/// Takes its steps in every order in which each of the parties takes its own in turn.
TEST_CASE("whatever the order of fill and feed and withdrawal a record does not outlive its withdrawal") {
    const auto [tick, max_age] = GENERATE(table<milliseconds, milliseconds>({
        {1ms, 2'000ms},
        {300ms, 2'000ms},
        {900ms, 2'000ms},
        {7'000ms, 25'000ms},
    }));
    int given = 0;
    int histories = 0;
    // 0: two fills (ask, read, keep each), 1: three rounds of the feed (ask, read, heard each), 2: a withdrawal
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
        int feed = 0;
        Instant filled_at;
        Instant asked_at;
        std::shared_ptr<const Record> read;
        Invalidations heard;
        auto now = epoch;
        for (const auto party : order) {
            now += tick;
            if (party == 2) store.delete_record(now);
            if (party == 0) {
                const int step = fill++ % 3;
                if (step == 0) filled_at = now;
                if (step == 1) read = store.read(now);
                if (step == 2) cache.keep(read, filled_at, now);
            }
            if (party == 1) {
                const int step = feed++ % 3;
                if (step == 0) asked_at = now;
                if (step == 1) heard = store.list(now);
                if (step == 2) cache.apply_invalidations(heard, asked_at, now);
            }
            check_promise(cache, store, now, max_age, given);
        }
    } while (std::next_permutation(order.begin(), order.end()));
    CHECK(histories == 80'080);
    CHECK(given > 0);
}

/// A process that is stopped for long, a slow store, many lives, late commits or a store whose clock is set: one
/// history of ten minutes a seed.
TEST_CASE("over long histories with delays of all sizes a record does not outlive its withdrawal") {
    constexpr milliseconds max_age = 2s;
    int given = 0;
    for (unsigned seed = 1; seed <= 300; ++seed) {
        std::mt19937 random(seed);
        const auto between = [&](milliseconds least, milliseconds most) {
            return least + milliseconds(std::uniform_int_distribution<std::int64_t>(0, (most - least).count())(random));
        };
        ResponseCache cache({1U << 20, max_age});
        OneKeyStore store;
        struct Fill {
            Instant asked, read_at, kept_at;
            std::shared_ptr<const Record> read;
        };
        std::vector<Fill> fills;
        Instant feed_asked, feed_read, feed_heard = epoch;
        Invalidations seen = store.list(epoch);
        bool listed = true;
        auto next_withdrawal = epoch + between(1s, 60s);
        for (auto now = epoch; now < epoch + 10min; now += between(1ms, 300ms)) {
            if (random() % 2'000 == 0) now += between(1s, 90s);  // the process was stopped
            if (seed % 2 == 1 && random() % 500 == 0) store.set_clock(between(-120s, 120s));
            if (now >= next_withdrawal) {
                store.delete_record(now, seed % 2 == 0 ? between(0ms, 29'000ms) : 0ms);
                next_withdrawal = now + between(1ms, 40s);
            }
            if (fills.size() < 3 && random() % 4 == 0) {
                const auto read_at = now + between(0ms, random() % 8 == 0 ? 40'000ms : 400ms);
                fills.push_back({now, read_at, read_at + between(0ms, random() % 8 == 0 ? 40'000ms : 400ms), nullptr});
            }
            for (auto& fill : fills) {
                if (!fill.read && now >= fill.read_at)
                    fill.read = store.read(now);
                else if (fill.read && now >= fill.kept_at)
                    cache.keep(fill.read, fill.asked, now);
            }
            std::erase_if(fills, [&](const Fill& fill) { return fill.read && now >= fill.kept_at; });
            if (!listed && now >= feed_read) {
                seen = store.list(now);
                listed = true;
            } else if (listed && now >= feed_heard) {
                cache.apply_invalidations(seen, feed_asked, now);
                feed_asked = now + max_age / 3;
                feed_read = feed_asked + between(0ms, random() % 16 == 0 ? 50'000ms : 100ms);
                feed_heard = feed_read + between(0ms, random() % 16 == 0 ? 50'000ms : 100ms);
                listed = false;
            }
            check_promise(cache, store, now, max_age, given);
        }
    }
    CHECK(given > 10'000);
}

TEST_CASE("many threads may use the cache at once") {
    constexpr milliseconds max_age = 1h;
    ResponseCache cache({1U << 20, max_age});
    std::atomic<bool> over = false;
    const auto record_of = [](std::uint32_t number) {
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
    std::atomic<int> wrong = 0;
    std::atomic<int> given = 0;
    const auto use = [&](unsigned seed) {
        std::mt19937 random(seed);
        while (!over) {
            const auto wanted = record_of(pick(random, 200));
            const auto asked = Clock::now();
            const auto seen = cache.find(wanted->id, asked);
            if (seen == nullptr) {
                cache.keep(wanted, asked, Clock::now());
                continue;
            }
            ++given;
            if (seen->response->body != wanted->response->body) ++wrong;
        }
    };
    std::vector<std::jthread> threads;
    for (unsigned seed = 1; seed <= 3; ++seed) threads.emplace_back(use, seed);
    std::mt19937 random(4);
    Invalidations seen;
    for (std::int64_t round = 1; round <= 300; ++round) {
        const auto asked = Clock::now();
        seen.now_ms = round;
        seen.too_many = random() % 50 == 0;
        if (seen.listed.size() == 50) seen.listed.clear();
        seen.listed.push_back({record_of(pick(random, 200))->id, round});
        cache.apply_invalidations(seen, asked, Clock::now());
        cache.invalidate(record_of(pick(random, 200))->id, Clock::now());
        if (cache.counts().bytes > 1U << 20) ++wrong;
        std::this_thread::yield();
    }
    const auto limit = Clock::now() + 20s;
    while (given < 1'000 && Clock::now() < limit) std::this_thread::yield();
    over = true;
    threads.clear();
    CHECK(wrong == 0);
    CHECK(given >= 1'000);
}

}  // namespace
}  // namespace oncegate::store::cache_response_cache_history_test
