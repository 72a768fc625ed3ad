// Tests SingleFlight, which coordinates concurrent requests with the same key in one process. The first request is the
// leader. Its duplicates are followers, which are notified when the leader's state changes.

#include "idempotency/single_flight.hpp"

#include <thread>

#include "support/catch.hpp"
#include "support/run.hpp"

namespace single_flight_test {

using namespace oncegate;
using idempotency::SingleFlight;
using std::chrono::milliseconds;

namespace {

core::RecordId make_id(std::uint8_t number) {
    core::RecordId id{};
    id[0] = number;
    return id;
}

core::Fingerprint test_fingerprint() {
    core::Fingerprint fingerprint;
    fingerprint.spec = "2 bytes body";
    return fingerprint;
}

struct Registry {
    SingleFlight keys;
    boost::asio::io_context io{1};

    auto join(std::uint8_t number) { return keys.join(make_id(number), io.get_executor()); }
    SingleFlight::Leader leader(std::uint8_t number) { return std::get<SingleFlight::Leader>(join(number)); }
    SingleFlight::Follower follower(std::uint8_t number) { return std::get<SingleFlight::Follower>(join(number)); }

    /// Waits for the follower's notification and returns its cause. Throws if run() times out first.
    SingleFlight::Wakeup notification(SingleFlight::Follower& follower) {
        return test::run(io, follower.wait(test::test_timeout * 3));
    }
};

}  // namespace

TEST_CASE("the first concurrent request for a key becomes the leader and later ones wait for it as followers") {
    Registry registry;
    auto leader = registry.leader(1);
    const auto follower = registry.follower(1);
    CHECK(follower.phase() == SingleFlight::Phase::claiming);
    leader.mark_running(test_fingerprint());
    CHECK(registry.follower(1).running_record()->fingerprint == test_fingerprint());
    CHECK(registry.keys.size() == 1);
    const auto other = registry.leader(2);
    CHECK(registry.keys.size() == 2);
}

TEST_CASE("the first request for a key can detect whether concurrent duplicates have joined it") {
    Registry registry;
    auto leader = registry.leader(1);
    const auto other = registry.leader(2);
    CHECK_FALSE(leader.has_followers());
    {
        const auto follower = registry.follower(1);
        CHECK(leader.has_followers());
        CHECK_FALSE(other.has_followers());
    }
    CHECK_FALSE(leader.has_followers());
    leader.leave(SingleFlight::KeyFreed());
    CHECK_FALSE(leader.has_followers());
}

TEST_CASE("only duplicates that reserved a waiting slot count towards the limit on waiting requests") {
    Registry registry;
    auto leader = registry.leader(1);
    leader.mark_running(test_fingerprint());
    const auto non_waiting_follower = registry.follower(1);
    auto second = registry.follower(1);
    {
        auto first = registry.follower(1);
        CHECK(first.reserve(1));
        CHECK_FALSE(second.reserve(1));
        CHECK(second.reserve(2));
        CHECK_FALSE(registry.follower(1).reserve(2));
    }
    CHECK(registry.follower(1).reserve(2));
    CHECK_FALSE(registry.follower(1).reserve(1));
    leader.leave(SingleFlight::KeyFreed());
    // The leader has finished, so `second` need not wait, and reserve() succeeds even with a limit of 0 waiters.
    CHECK(second.reserve(0));
}

TEST_CASE("a waiting duplicate receives the record that the first request completed") {
    Registry registry;
    auto leader = registry.leader(1);
    auto follower = registry.follower(1);
    const auto record = std::make_shared<const core::Record>();
    leader.leave(record);
    const auto result = registry.notification(follower);
    CHECK(std::get<SingleFlight::RecordPtr>(result) == record);
    CHECK(registry.keys.size() == 0);
}

TEST_CASE("abandoning the first request for a key wakes its waiting duplicates without a record") {
    Registry registry;
    std::optional<SingleFlight::Leader> leader(registry.leader(1));
    auto follower = registry.follower(1);
    leader.reset();
    const auto result = registry.notification(follower);
    CHECK(registry.keys.size() == 0);
    CHECK(std::holds_alternative<SingleFlight::KeyFreed>(result));
}

TEST_CASE("duplicates that arrive while a key is being claimed are notified when the first request starts") {
    Registry registry;
    auto leader = registry.leader(1);
    auto follower = registry.follower(1);
    leader.mark_running(test_fingerprint());
    const auto result = registry.notification(follower);
    CHECK(std::holds_alternative<SingleFlight::NowRunning>(result));
    CHECK(registry.keys.size() == 1);
    CHECK(registry.follower(1).phase() == SingleFlight::Phase::running);
}

TEST_CASE("a waiting duplicate can time out and be destroyed before the first request finishes") {
    Registry registry;
    auto leader = registry.leader(1);
    {
        auto follower = registry.follower(1);
        CHECK(std::holds_alternative<SingleFlight::TimedOut>(test::run(registry.io, follower.wait(milliseconds(1)))));
    }
    leader.leave(SingleFlight::KeyFreed());  // Must not notify the destroyed follower.
    registry.io.restart();
    registry.io.poll();
}

TEST_CASE("a waiting duplicate is woken when the first request finishes on another thread") {
    Registry registry;
    auto leader = registry.leader(1);
    auto follower = registry.follower(1);
    std::thread other([owner = std::move(leader)]() mutable { owner.leave(SingleFlight::KeyFreed()); });
    const auto result = registry.notification(follower);
    other.join();
    CHECK(std::holds_alternative<SingleFlight::KeyFreed>(result));
    CHECK(registry.keys.size() == 0);
}

TEST_CASE("SingleFlight never makes two concurrent requests the leader for the same key") {
    SingleFlight keys;
    std::atomic<int> leaders = 0;
    std::atomic<bool> overlapped = false;
    std::vector<std::thread> threads;
    for (int thread = 0; thread < 4; ++thread) {
        threads.emplace_back([&] {
            boost::asio::io_context io(1);
            for (int round = 0; round < 2'000; ++round) {
                auto role = keys.join(make_id(static_cast<std::uint8_t>(round % 3)), io.get_executor());
                auto* leader = std::get_if<SingleFlight::Leader>(&role);
                if (leader == nullptr || round % 3 != 0) continue;
                if (leaders.fetch_add(1) != 0) overlapped = true;
                leaders.fetch_sub(1);
                leader->leave(SingleFlight::KeyFreed());
            }
        });
    }
    for (auto& thread : threads) thread.join();
    CHECK_FALSE(overlapped);
    CHECK(keys.size() == 0);
}

}  // namespace single_flight_test
