#include "store/connection_pool.hpp"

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

}  // namespace oncegate::store::connection_pool_test
