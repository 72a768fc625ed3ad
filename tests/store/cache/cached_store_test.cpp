// Stores that share the process's memory of finished records: what they put into it, what they answer from it, and that
// a withdrawal by one replica silences every other within the stated bound.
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

const auto every_store = {Kind::memory, Kind::sqlite, Kind::postgres};

/// What one process has: a cache and, on this thread, a store that uses it.
class Replica {
 public:
    explicit Replica(store::Database& database, store::milliseconds max_age = 1h)
        : cache({1U << 20, max_age}), client(database) {
        client.store = store::make_cached_store(std::move(client.store), cache);
    }

    /// One round of what poll_invalidations() does.
    void hear() {
        const auto asked = Clock::now();
        const auto seen = client.invalidations();
        if (seen.has_value()) cache.apply_invalidations(*seen, asked, Clock::now());
    }

    ResponseCache cache;
    Client client;
};

void complete(Client& client, const store::RecordId& id, const std::string& body) {
    const auto claim = claim_of(id);
    claimed(client.claim(claim));
    REQUIRE(changed(client.complete(completion_of(hold_of(claim), body))) == WriteResult::applied);
}

TEST_CASE("what a claim or a look-up met is answered from memory as the store answered it", "[R73]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Replica replica(sut->database());
    replica.hear();
    complete(replica.client, id_of(1), "first");
    complete(replica.client, id_of(2), "second");
    CHECK(replica.client.store->peek(id_of(1)) == nullptr);  // nobody has read it yet

    const auto met = standing(replica.client.claim(claim_of(id_of(1), "another request")));
    const auto seen = found(replica.client.lookup(id_of(2)));
    for (const auto& record : {met, seen}) {
        const auto known = replica.client.store->peek(record.id);
        REQUIRE(known != nullptr);
        CHECK(known->state == State::completed);
        CHECK(known->route == record.route);
        CHECK(known->attempt == record.attempt);
        CHECK(known->fingerprint == record.fingerprint);
        CHECK(known->created_ms == record.created_ms);
        CHECK(known->expires_ms == record.expires_ms);
        CHECK(known->completed_ms == record.completed_ms);
        CHECK(known->response == record.response);  // the very same bytes
        CHECK(replica.client.store->peek(record.id) == known);
    }
}

TEST_CASE("what is not finished is never answered from memory") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Replica replica(sut->database());
    replica.hear();
    const auto claim = claim_of(id_of(1));
    claimed(replica.client.claim(claim));
    CHECK(standing(replica.client.claim(claim_of(id_of(1)))).state == State::in_flight);
    CHECK(replica.client.store->peek(id_of(1)) == nullptr);
    REQUIRE(changed(replica.client.mark_unknown(hold_of(claim), "broken")) == WriteResult::applied);
    CHECK(found(replica.client.lookup(id_of(1))).state == State::unknown);
    CHECK(replica.client.store->peek(id_of(1)) == nullptr);
}

TEST_CASE("whoever withdraws a record has it no more from then on") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Replica replica(sut->database());
    replica.hear();
    complete(replica.client, id_of(1), "done");
    found(replica.client.lookup(id_of(1)));
    REQUIRE(replica.client.store->peek(id_of(1)) != nullptr);
    REQUIRE(changed(replica.client.delete_record(id_of(1))) == WriteResult::applied);
    CHECK(replica.client.store->peek(id_of(1)) == nullptr);
    complete(replica.client, id_of(1), "again");
    found(replica.client.lookup(id_of(1)));
    REQUIRE(replica.client.store->peek(id_of(1)) != nullptr);
    CHECK(replica.client.store->peek(id_of(1))->response->body == "again");
}

TEST_CASE("a withdrawal that may have been applied counts as one") {
    MemoryDatabase database;
    Replica replica(database);
    replica.hear();
    complete(replica.client, id_of(1), "done");
    found(replica.client.lookup(id_of(1)));
    store::StoreError broken;
    broken.certainty = GENERATE(store::StoreError::Certainty::uncertain, store::StoreError::Certainty::not_applied);
    database.fail_next(broken, MemoryDatabase::When::before_applying, "withdraw");
    CHECK(replica.client.delete_record(id_of(1)).has_error());
    const bool known = replica.client.store->peek(id_of(1)) != nullptr;
    CHECK(known == (broken.certainty == store::StoreError::Certainty::not_applied));
}

TEST_CASE("another replica has a withdrawn record no more once it has heard of that") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Replica mine(sut->database());
    Replica other(sut->database());
    mine.hear();
    other.hear();
    complete(mine.client, id_of(1), "done");
    complete(mine.client, id_of(2), "done");
    found(other.client.lookup(id_of(1)));
    found(other.client.lookup(id_of(2)));
    REQUIRE(changed(mine.client.delete_record(id_of(1))) == WriteResult::applied);
    CHECK(other.client.store->peek(id_of(1)) != nullptr);  // it cannot know yet
    other.hear();
    CHECK(other.client.store->peek(id_of(1)) == nullptr);
    CHECK(other.client.store->peek(id_of(2)) != nullptr);
}

TEST_CASE("an answer that was on its way while its record was withdrawn is not taken into memory") {
    MemoryDatabase database;
    Replica mine(database);
    Replica other(database);
    mine.hear();
    other.hear();
    complete(mine.client, id_of(1), "done");

    // The other replica's question is answered by the store, and the answer is held up on its way.
    const auto asked = Clock::now();
    const auto answer = found(other.client.lookup(id_of(1)));
    other.cache.invalidate(id_of(1), Clock::now());  // forgets what the look-up put in
    REQUIRE(changed(mine.client.delete_record(id_of(1))) == WriteResult::applied);
    other.hear();
    other.cache.keep(std::make_shared<const store::Record>(answer), asked, Clock::now());
    CHECK(other.client.store->peek(id_of(1)) == nullptr);
}

TEST_CASE("with the store out of reach memory answers for max_age and no longer") {
    constexpr auto max_age = 300ms;
    MemoryDatabase database;
    Replica replica(database, max_age);
    complete(replica.client, id_of(1), "done");
    auto& io = replica.client.io;
    asio::co_spawn(io, store::poll_invalidations(*replica.client.store, replica.cache), [](std::exception_ptr) {});
    // Memory takes nothing before it has heard what was withdrawn.
    while (replica.client.store->peek(id_of(1)) == nullptr) found(replica.client.lookup(id_of(1)));

    database.fail_always({store::StoreError::Kind::unreachable, store::StoreError::Certainty::not_applied, "down"});
    const auto down = Clock::now();
    run_until(io, [&] { return replica.client.store->peek(id_of(1)) == nullptr; });
    CHECK(Clock::now() < down + max_age + 5s);  // the loop looks when something happens: a round of the feed
    const auto rounds = database.tried("withdrawn");
    run_until(io, [&] { return database.tried("withdrawn") > rounds + 2; });
    CHECK(replica.client.store->peek(id_of(1)) == nullptr);

    database.recover();
    run_until(io, [&] { return replica.client.store->peek(id_of(1)) != nullptr; });
}

/// Which life of a key was given out when, and when which was withdrawn.
class History {
 public:
    void invalidate(std::uint32_t key, int life) {
        const std::lock_guard lock(mutex_);
        ended_.try_emplace({key, life}, Clock::now());
        ++withdrawals_;
    }
    /// `at`: before memory was asked.
    void given(std::uint32_t key, int life, Clock::time_point at, Clock::duration max_age) {
        const std::lock_guard lock(mutex_);
        ++given_;
        const auto end = ended_.find({key, life});
        if (end != ended_.end() && at >= end->second + max_age) ++too_late_;
    }
    int invalidations() const { return counted(withdrawals_); }
    int given() const { return counted(given_); }
    int too_late() const { return counted(too_late_); }

 private:
    int counted(const int& what) const {
        const std::lock_guard lock(mutex_);
        return what;
    }
    mutable std::mutex mutex_;
    std::map<std::pair<std::uint32_t, int>, Clock::time_point> ended_;
    int withdrawals_ = 0;
    int given_ = 0;
    int too_late_ = 0;
};

constexpr std::uint32_t keys = 16;

/// Withdraws a key and gives it its next life, again and again.
Task<void> withdraw_at_random(store::Store& store, History& history, int rounds, std::atomic<int>& faults) {
    std::mt19937 random(1);
    std::map<std::uint32_t, int> lives;
    Timer pause(co_await asio::this_coro::executor);
    const auto deadline = Clock::now() + 60s;
    for (int round = 0; round < rounds; ++round) {
        const auto key = std::uniform_int_distribution<std::uint32_t>(0, keys - 1)(random);
        store::Delete delete_record{id_of(key), "test"};
        const auto changed = co_await store.delete_record(std::move(delete_record));
        if (changed.has_error()) ++faults;
        history.invalidate(key, lives[key]);
        auto claim = claim_of(id_of(key));
        const auto hold = hold_of(claim);
        const auto claimed = co_await store.claim(std::move(claim));
        if (claimed.has_error() || !std::holds_alternative<store::Claimed>(*claimed)) ++faults;
        auto completion = completion_of(hold, std::to_string(++lives[key]));
        const auto completed = co_await store.complete(std::move(completion));
        if (completed.has_error()) ++faults;
        // Waiting for cache hits makes their minimum number independent of the CPU time that the readers get.
        do {
            pause.expires_after(10ms);
            co_await pause.async_wait(use_task);
        } while (history.given() < 7 * (round + 1) && Clock::now() < deadline);
    }
}

/// Asks memory for keys, and the store where that does not know.
Task<void> replay_at_random(store::Store& store, History& history, unsigned seed, const std::atomic<bool>& over,
                            Clock::duration max_age) {
    std::mt19937 random(seed);
    while (!over) {
        const auto key = std::uniform_int_distribution<std::uint32_t>(0, keys - 1)(random);
        const auto at = Clock::now();
        if (const auto known = store.peek(id_of(key))) {
            history.given(key, std::stoi(known->response->body), at, max_age);
        } else {
            store::Lookup lookup;
            lookup.id = id_of(key);
            co_await store.lookup(lookup);
        }
        co_await asio::post(co_await asio::this_coro::executor, use_task);
    }
}

TEST_CASE("no replica answers from a record that another withdrew more than max_age ago") {
    constexpr auto max_age = 300ms;
    const auto sut = make_store(GENERATE(values(every_store)));
    {
        Client first(sut->database());
        for (std::uint32_t key = 0; key < keys; ++key) complete(first, id_of(key), "0");
    }
    History history;
    std::atomic<bool> over = false;
    std::atomic<int> faults = 0;
    const auto serve = [&](unsigned seed) {
        Replica replica(sut->database(), max_age);
        auto& io = replica.client.io;
        auto& store = *replica.client.store;
        asio::co_spawn(io, store::poll_invalidations(store, replica.cache), [](std::exception_ptr) {});
        bool finished = false;
        asio::co_spawn(io, replay_at_random(store, history, seed, over, max_age),
                       [&](std::exception_ptr) { finished = true; });
        run_until(
            io, [&] { return finished; }, 100s);
    };
    {
        std::jthread one(serve, 11U);
        std::jthread two(serve, 12U);
        Replica operators(sut->database(), max_age);
        run(operators.client.io, withdraw_at_random(*operators.client.store, history, 150, faults), 90s);
        // What was withdrawn last must fall silent too, while the others go on.
        Timer end(operators.client.io, max_age + 200ms);
        run(operators.client.io, end.async_wait(use_task));
        over = true;
    }
    CHECK(faults == 0);
    CHECK(history.invalidations() == 150);
    CHECK(history.given() > 1'000);
    CHECK(history.too_late() == 0);
}

}  // namespace
}  // namespace oncegate::test::cache_cached_store_test
