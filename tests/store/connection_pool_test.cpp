#include "store/connection_pool.hpp"

#include <set>

#include "support/catch.hpp"

namespace oncegate::store::connection_pool_test {

using namespace std::chrono_literals;

struct LocalBackend final : Backend {
    Task<std::vector<CallResult>> apply(Batch&) override { co_return std::vector<CallResult>(); }
};

/// Returns how long the next batch waits for a batch of `running` operations, after commits of the given durations.
Instant::duration delay_after(const std::vector<Instant::duration>& commits, std::size_t running,
                              std::size_t size = 1) {
    ConnectionPool pool(8, [] { return std::make_unique<LocalBackend>(); });
    for (const auto time : commits) pool.record_commit(size, time);
    pool.start_batch(running, Instant());
    return pool.next_batch_at(false) - Instant();
}

TEST_CASE("batches overlap only while small commits are slow and the load is moderate") {
    CHECK(delay_after({4ms}, 4) == 1ms);
    CHECK(delay_after({4ms}, 32) == delay_after({}, 32));
    CHECK(delay_after({4ms, 500us}, 4) == delay_after({}, 4));
    CHECK(delay_after({500us, 1s}, 4) == delay_after({}, 4));

    std::vector<Instant::duration> after_adding_standby(300, 4ms);
    after_adding_standby.front() = 500us;
    CHECK(delay_after(after_adding_standby, 4) == 1ms);
    CHECK(delay_after(after_adding_standby, 4, 100) == delay_after({}, 4));
}

struct ServerBackend final : Backend {
    Task<std::vector<CallResult>> apply(Batch&) override { co_return std::vector<CallResult>(); }
    bool is_connected() const override { return is_open; }
    void disconnect() override { is_open = false; }
    std::chrono::microseconds latency() const override { return round_trip; }

    bool is_open = false;
    std::chrono::microseconds round_trip{};
};

/// Drives a pool as the batcher does, in steps of one millisecond.
struct Load {
    /// Queues one call in each `interval` for `duration`, and returns the highest number of connections.
    std::size_t run(milliseconds duration, milliseconds interval) {
        std::size_t highest = 0;
        for (auto elapsed = 0ms; elapsed < duration; ++elapsed, now += 1ms) {
            for (; !running.empty() && running.begin()->first <= now; running.erase(running.begin())) {
                auto& slot = *running.begin()->second;
                pool.end_run(slot, now);
                pool.end_batch(1, slot);
                pool.record_commit(1, commit_time);
                pool.release(slot, now);
            }
            if (elapsed % interval == 0ms) {
                pool.record_call(call_bytes, now);
                has_calls = true;
            }
            start_work();
            highest = std::max(highest, connections());
        }
        return highest;
    }

    void start_work() {
        const auto action = pool.next_action(has_calls ? now : never, never, now);
        if (const auto* open = std::get_if<ConnectionPool::Open>(&action)) {
            connect(*open->slot);
            pool.release_opened(*open->slot, now);
        } else if (const auto* batch = std::get_if<ConnectionPool::Run>(&action)) {
            connect(*batch->slot);
            pool.start_batch(1, now);
            running.emplace(now + commit_time, batch->slot);
            has_calls = false;
        }
    }

    void connect(ConnectionPool::Slot& slot) {
        auto& backend = dynamic_cast<ServerBackend&>(*slot.backend);
        backend.is_open = true;
        backend.round_trip = round_trip;
        backends.insert(&backend);
    }

    std::size_t connections() const {
        return static_cast<std::size_t>(std::ranges::count(backends, true, &ServerBackend::is_open));
    }

    milliseconds commit_time = 2ms;
    milliseconds round_trip = 0ms;
    std::size_t call_bytes = 1000;
    ConnectionPool pool{8, [] { return std::make_unique<ServerBackend>(); }};
    Instant now{1h};
    bool has_calls = false;
    std::multimap<Instant, ConnectionPool::Slot*> running;
    std::set<ServerBackend*> backends;
};

constexpr auto light = 33ms;  // 15 keys a second, with two calls each

TEST_CASE("a few overlapping calls do not open another connection") {
    Load load;
    for (int second = 0; second < 10; ++second) {
        CHECK(load.run(10ms, 1ms) == 1);
        CHECK(load.run(990ms, light) == 1);
    }
}

TEST_CASE("a call that waits 100 ms opens a second connection, but a slow server causes no third") {
    Load load;
    load.run(1s, light);
    load.commit_time = GENERATE(300ms, 10'000ms);
    CHECK(load.run(light + 100ms, light) == 1);
    CHECK(load.run(1ms, light) == 2);
    CHECK(load.run(60s, light) == 2);
    load.commit_time = 2ms;
    load.run(15s, light);
    CHECK(load.connections() == 1);
}

TEST_CASE("the second connection stays open while the first is hung") {
    Load load;
    load.commit_time = 1h;
    load.run(1ms, light);
    load.commit_time = 2ms;
    load.run(1s, light);
    load.run(60s, 60s);
    CHECK(load.connections() == 2);
}

TEST_CASE("a failed second connection is not repeated while the first is hung") {
    Load load;
    load.commit_time = 1h;
    load.run(100ms, light);
    load.now += 100ms;
    const auto action = load.pool.next_action(load.now, never, load.now);
    load.pool.release_opened(*std::get<ConnectionPool::Open>(action).slot, load.now);
    CHECK(load.run(2s, light) == 1);
}

TEST_CASE("the pool grows with the demand, and shrinks within seconds") {
    Load load;
    load.commit_time = 60ms;
    SECTION("many calls") { CHECK(load.run(5s, 1ms) == 8); }
    SECTION("a distant server") {
        load.round_trip = 59ms;
        CHECK(load.run(5s, 20ms) >= 3);  // Three calls overlap.
    }
    SECTION("large calls") {
        load.call_bytes = 256U << 10;
        CHECK(load.run(21ms, 20ms) == 2);
        CHECK(load.run(5s, 20ms) == 3);
    }
    load.run(5s, 5s);
    CHECK(load.connections() == 1);
}

TEST_CASE("many calls do not make the pool grow while no batch succeeds") {
    Load load;
    load.run(1s, light);
    load.commit_time = 1h;
    CHECK(load.run(10s, 1ms) == 2);
}

TEST_CASE("an operation waits only briefly behind a command") {
    Load load;
    load.connect(*std::get<ConnectionPool::Run>(load.pool.next_action(never, load.now, load.now)).slot);
    load.pool.start_background();
    CHECK(load.run(20ms, light) == 1);
    CHECK(load.run(1ms, light) == 2);
}

}  // namespace oncegate::store::connection_pool_test
