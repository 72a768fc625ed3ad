// Tests the caching store layer: which records it caches, and that no replica serves a record for longer than max_age
// after its deletion.
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/post.hpp>
#include <map>
#include <mutex>
#include <random>
#include <thread>

#include "async/task.hpp"
#include "store/cache/cached_store.hpp"
#include "support/catch.hpp"
#include "support/store/memory_backend.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::cache_cached_store_test {
namespace {

namespace asio = boost::asio;
using core::State;
using store::ResponseCache;
using store::WriteResult;
using Clock = ResponseCache::Clock;
using namespace std::chrono_literals;

/// Simulates one process, with its own cache and a store that uses it.
class Replica {
 public:
    explicit Replica(store::Database& database, store::milliseconds max_age = 1h)
        : cache({1U << 20, max_age}), client(database) {
        client.store = store::make_cached_store(std::move(client.store), cache);
    }

    ResponseCache cache;
    Client client;
};

void complete(Client& client, const store::RecordId& id, const std::string& body) {
    const auto claim = make_claim(id);
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), body))) == WriteResult::applied);
}

TEST_CASE("a record read by a claim or lookup is cached unchanged") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Replica replica(sut->database());
    complete(replica.client, make_id(1), "first");
    complete(replica.client, make_id(2), "second");
    CHECK(replica.client.store->peek(make_id(1)) == nullptr);  // completing a record does not cache it

    const auto from_claim = require_existing(replica.client.claim(make_claim(make_id(1), "another request")));
    const auto from_lookup = require_record(replica.client.lookup(make_id(2)));
    for (const auto& record : {from_claim, from_lookup}) {
        const auto cached = replica.client.store->peek(record.id);
        REQUIRE(cached != nullptr);
        CHECK(cached->state == State::completed);
        CHECK(cached->route == record.route);
        CHECK(cached->attempt == record.attempt);
        CHECK(cached->fingerprint == record.fingerprint);
        CHECK(cached->created_ms == record.created_ms);
        CHECK(cached->expires_ms == record.expires_ms);
        CHECK(cached->completed_ms == record.completed_ms);
        CHECK(cached->response == record.response);  // the response is shared, not copied
        CHECK(replica.client.store->peek(record.id) == cached);
    }
}

TEST_CASE("in-flight and unknown records are not cached") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Replica replica(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(replica.client.claim(claim));
    CHECK(require_existing(replica.client.claim(make_claim(make_id(1)))).state == State::in_flight);
    CHECK(replica.client.store->peek(make_id(1)) == nullptr);
    REQUIRE(write_status(replica.client.mark_unknown(make_token(claim), "broken")) == WriteResult::applied);
    CHECK(require_record(replica.client.lookup(make_id(1))).state == State::unknown);
    CHECK(replica.client.store->peek(make_id(1)) == nullptr);
}

TEST_CASE("deleting a record removes it from the local cache immediately") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Replica replica(sut->database());
    complete(replica.client, make_id(1), "done");
    require_record(replica.client.lookup(make_id(1)));
    REQUIRE(replica.client.store->peek(make_id(1)) != nullptr);
    REQUIRE(write_status(replica.client.delete_record(make_id(1))) == WriteResult::applied);
    CHECK(replica.client.store->peek(make_id(1)) == nullptr);
    complete(replica.client, make_id(1), "again");
    require_record(replica.client.lookup(make_id(1)));
    REQUIRE(replica.client.store->peek(make_id(1)) != nullptr);
    CHECK(replica.client.store->peek(make_id(1))->response->body == "again");
}

TEST_CASE("a failed delete invalidates the cache entry only if it may have been applied") {
    MemoryDatabase database;
    Replica replica(database);
    complete(replica.client, make_id(1), "done");
    require_record(replica.client.lookup(make_id(1)));
    store::StoreError error;
    error.certainty = GENERATE(store::StoreError::Certainty::uncertain, store::StoreError::Certainty::not_applied);
    database.fail_next(error, MemoryDatabase::When::before_applying, "delete");
    CHECK(replica.client.delete_record(make_id(1)).has_error());
    const bool cached = replica.client.store->peek(make_id(1)) != nullptr;
    CHECK(cached == (error.certainty == store::StoreError::Certainty::not_applied));
}

/// Tracks when each incarnation (successive record) of a key was deleted, and counts cache hits that occur max_age or
/// more afterwards.
class History {
 public:
    void invalidate(std::uint32_t key, int incarnation) {
        const std::lock_guard lock(mutex_);
        deleted_at_.try_emplace({key, incarnation}, Clock::now());
        ++invalidations_;
    }
    /// `lookup_time` must be read before the cache lookup.
    void record_hit(std::uint32_t key, int incarnation, Clock::time_point lookup_time, Clock::duration max_age) {
        const std::lock_guard lock(mutex_);
        ++hits_;
        const auto end = deleted_at_.find({key, incarnation});
        if (end != deleted_at_.end() && lookup_time >= end->second + max_age) ++stale_hits_;
    }
    int invalidations() const { return read_counter(invalidations_); }
    int hits() const { return read_counter(hits_); }
    int stale_hits() const { return read_counter(stale_hits_); }

 private:
    int read_counter(const int& counter) const {
        const std::lock_guard lock(mutex_);
        return counter;
    }
    mutable std::mutex mutex_;
    std::map<std::pair<std::uint32_t, int>, Clock::time_point> deleted_at_;
    int invalidations_ = 0;
    int hits_ = 0;
    int stale_hits_ = 0;
};

constexpr std::uint32_t keys = 16;

/// Repeatedly deletes a random key and completes it again, with the incarnation number as the response body.
Task<void> delete_random_keys(store::Store& store, History& history, int rounds, std::atomic<int>& errors) {
    std::mt19937 random(1);
    std::map<std::uint32_t, int> incarnations;
    Timer pause(co_await asio::this_coro::executor);
    const auto deadline = Clock::now() + 60s;
    for (int round = 0; round < rounds; ++round) {
        const auto key = std::uniform_int_distribution<std::uint32_t>(0, keys - 1)(random);
        store::Delete delete_record{make_id(key)};
        const auto deleted = co_await store.execute(std::move(delete_record));
        if (deleted.has_error()) ++errors;
        history.invalidate(key, incarnations[key]);
        auto claim = make_claim(make_id(key));
        const auto token = make_token(claim);
        const auto claimed = co_await store.execute(std::move(claim));
        if (claimed.has_error() || !std::holds_alternative<store::Claimed>(*claimed)) ++errors;
        auto completion = make_completion(token, std::to_string(++incarnations[key]));
        const auto completed = co_await store.execute(std::move(completion));
        if (completed.has_error()) ++errors;
        // Wait for cache hits, so that the test gets enough of them even if the readers receive little CPU time.
        do {
            pause.expires_after(10ms);
            co_await pause.async_wait(use_task);
        } while (history.hits() < 7 * (round + 1) && Clock::now() < deadline);
    }
}

/// Reads random keys from the cache until `stop` is set. A cache miss causes a store lookup.
Task<void> read_random_keys(store::Store& store, History& history, unsigned seed, const std::atomic<bool>& stop,
                            Clock::duration max_age) {
    std::mt19937 random(seed);
    while (!stop) {
        const auto key = std::uniform_int_distribution<std::uint32_t>(0, keys - 1)(random);
        const auto lookup_time = Clock::now();
        if (const auto cached = store.peek(make_id(key))) {
            history.record_hit(key, std::stoi(cached->response->body), lookup_time, max_age);
        } else {
            store::Lookup lookup;
            lookup.id = make_id(key);
            co_await store.execute(lookup);
        }
        co_await asio::post(co_await asio::this_coro::executor, use_task);
    }
}

TEST_CASE("no replica serves a record that was deleted more than max_age ago") {
    constexpr auto max_age = 300ms;
    const auto sut = make_store(GENERATE(values(every_store)));
    {
        Client first(sut->database());
        for (std::uint32_t key = 0; key < keys; ++key) complete(first, make_id(key), "0");
    }
    History history;
    std::atomic<bool> stop = false;
    std::atomic<int> errors = 0;
    const auto serve = [&](unsigned seed) {
        Replica replica(sut->database(), max_age);
        auto& io = replica.client.io;
        auto& store = *replica.client.store;
        bool finished = false;
        asio::co_spawn(io, read_random_keys(store, history, seed, stop, max_age),
                       [&](std::exception_ptr) { finished = true; });
        run_until(io, [&] { return finished; }, 100s);
    };
    {
        std::jthread first_reader(serve, 11U);
        std::jthread second_reader(serve, 12U);
        Replica admin(sut->database(), max_age);
        run(admin.client.io, delete_random_keys(*admin.client.store, history, 150, errors), 90s);
        // Keep the readers running for longer than max_age, so that the last deletions are also checked.
        Timer end(admin.client.io, max_age + 200ms);
        run(admin.client.io, end.async_wait(use_task));
        stop = true;
    }
    CHECK(errors == 0);
    CHECK(history.invalidations() == 150);
    CHECK(history.hits() > 1'000);
    CHECK(history.stale_hits() == 0);
}

}  // namespace
}  // namespace oncegate::test::cache_cached_store_test
