// The registry of keys in flight: one leader a key, followers woken by what happens to it.

#include "idempotency/single_flight.hpp"

#include <thread>

#include "support/catch.hpp"
#include "support/run.hpp"

namespace single_flight_test {

using namespace oncegate;
using idempotency::SingleFlight;
using std::chrono::milliseconds;

namespace {

core::RecordId id_of(std::uint8_t number) {
    core::RecordId id{};
    id[0] = number;
    return id;
}

core::Fingerprint some_fingerprint() {
    core::Fingerprint made;
    made.spec = "1 bytes body";
    return made;
}

struct Registry {
    SingleFlight keys;
    boost::asio::io_context io{1};

    auto join(std::uint8_t number) { return keys.join(id_of(number), some_fingerprint(), io.get_executor()); }
    SingleFlight::Leader leader(std::uint8_t number) { return std::get<SingleFlight::Leader>(join(number)); }
    SingleFlight::Follower follower(std::uint8_t number) { return std::get<SingleFlight::Follower>(join(number)); }

    /// Throws if the follower is not notified, because the wait outlasts the timeout of run().
    SingleFlight::RecordPtr notification(SingleFlight::Follower& follower) {
        return test::run(io, follower.wait(test::patience * 3));
    }
};

}  // namespace

TEST_CASE("the first to come leads and the next ones follow", "[R56]") {
    Registry registry;
    auto leader = registry.leader(1);
    const auto follower = registry.follower(1);
    CHECK(follower.phase() == SingleFlight::Phase::claiming);
    CHECK(follower.fingerprint() == some_fingerprint());
    CHECK(registry.keys.size() == 1);
    const auto other = registry.leader(2);
    CHECK(registry.keys.size() == 2);
}

TEST_CASE("a leader tells whether anybody waits for its key", "[R59]") {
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
    leader.finish(nullptr);
    CHECK_FALSE(leader.has_followers());
}

TEST_CASE("so many may wait, and only those who wait have a place", "[R58][R59]") {
    Registry registry;
    auto leader = registry.leader(1);
    leader.mark_running();
    const auto refused_for_its_content = registry.follower(1);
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
    leader.finish(nullptr);
    CHECK(second.reserve(0));  // it has its news already
}

TEST_CASE("a follower is woken with the finished record", "[R59]") {
    Registry registry;
    auto leader = registry.leader(1);
    auto follower = registry.follower(1);
    const auto record = std::make_shared<const core::Record>();
    leader.finish(record);
    const auto result = registry.notification(follower);
    CHECK(result == record);
    CHECK(registry.keys.size() == 0);
}

TEST_CASE("a leader that is dropped tells its followers to look again", "[R59]") {
    Registry registry;
    std::optional<SingleFlight::Leader> leader(registry.leader(1));
    auto follower = registry.follower(1);
    leader.reset();
    const auto result = registry.notification(follower);
    CHECK(registry.keys.size() == 0);
    CHECK_FALSE(result);
}

TEST_CASE("those who came during the look-up hear that the key runs", "[R56]") {
    Registry registry;
    auto leader = registry.leader(1);
    auto follower = registry.follower(1);
    leader.mark_running();
    const auto result = registry.notification(follower);
    CHECK_FALSE(result);
    CHECK(registry.keys.size() == 1);
    CHECK(registry.follower(1).phase() == SingleFlight::Phase::running);
}

TEST_CASE("a wait ends by its limit and leaves nothing behind", "[R59]") {
    Registry registry;
    auto leader = registry.leader(1);
    {
        auto follower = registry.follower(1);
        CHECK_FALSE(test::run(registry.io, follower.wait(milliseconds(1))));
    }
    leader.finish(nullptr);  // must not wake the follower that is gone
    registry.io.restart();
    registry.io.poll();
}

TEST_CASE("a follower on one thread is woken by a leader on another", "[R59]") {
    Registry registry;
    auto leader = registry.leader(1);
    auto follower = registry.follower(1);
    std::thread other([held = std::move(leader)]() mutable { held.finish(nullptr); });
    const auto result = registry.notification(follower);
    other.join();
    CHECK_FALSE(result);
    CHECK(registry.keys.size() == 0);
}

TEST_CASE("many threads never hold one key at once", "[R56]") {
    SingleFlight keys;
    std::atomic<int> holding = 0;
    std::atomic<bool> shared = false;
    std::vector<std::thread> threads;
    for (int thread = 0; thread < 4; ++thread) {
        threads.emplace_back([&] {
            boost::asio::io_context io(1);
            for (int round = 0; round < 2'000; ++round) {
                auto entered =
                    keys.join(id_of(static_cast<std::uint8_t>(round % 3)), some_fingerprint(), io.get_executor());
                auto* leader = std::get_if<SingleFlight::Leader>(&entered);
                if (leader == nullptr || round % 3 != 0) continue;
                if (holding.fetch_add(1) != 0) shared = true;
                holding.fetch_sub(1);
                leader->finish(nullptr);
            }
        });
    }
    for (auto& thread : threads) thread.join();
    CHECK_FALSE(shared);
    CHECK(keys.size() == 0);
}

}  // namespace single_flight_test
