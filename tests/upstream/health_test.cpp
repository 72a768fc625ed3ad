#include "upstream/health.hpp"
#include "support/net/health_recorder.hpp"

#include <atomic>
#include <string>
#include <thread>
#include <vector>

#include "support/catch.hpp"

namespace health_test {

using namespace oncegate;
using namespace std::chrono_literals;
using base::Ejection;
using test::HealthEvent;
using test::HealthRecorder;
using upstream::Health;
using upstream::ServerChange;
using Status = upstream::Health::Status;

namespace {

/// An arbitrary start time. The tests pass all times explicitly.
const auto start = Health::clock::time_point(1h);

void fail(Health& health, std::size_t server, int times, Health::clock::time_point now) {
    for (int i = 0; i < times; ++i) health.report_failure(test::peer(health, server), now);
}

}  // namespace

TEST_CASE("all servers are initially usable") {
    Health health(2, Ejection{3, 10s});
    CHECK(health.usable(test::peer(health, 0), start));
    CHECK(health.usable(test::peer(health, 1), start));
    CHECK(health.admit(test::peer(health, 1), start));
    CHECK(health.version() == 0);
}

TEST_CASE("consecutive failures eject a server for the configured time") {
    std::vector<HealthEvent> events;
    Health health(2, Ejection{3, 10s}, std::make_unique<HealthRecorder>(events));
    fail(health, 1, 2, start);
    CHECK(health.usable(test::peer(health, 1), start));
    fail(health, 1, 1, start);
    CHECK_FALSE(health.usable(test::peer(health, 1), start));
    CHECK_FALSE(health.usable(test::peer(health, 1), start + 10s - 1ms));
    CHECK_FALSE(health.admit(test::peer(health, 1), start + 10s - 1ms));
    CHECK(health.usable(test::peer(health, 1), start + 10s));
    CHECK(health.usable(test::peer(health, 0), start));
    REQUIRE(events.size() == 1);
    CHECK(events[0].server == 1);
    CHECK(events[0].change == ServerChange::ejected);
    CHECK(events[0].reason == "3 consecutive failures");
    CHECK(test::peer(health, 1).down_count() == 1);
    CHECK(test::peer(health, 0).down_count() == 0);
}

TEST_CASE("a successful request resets a server's failure count") {
    Health health(2, Ejection{3, 10s});
    fail(health, 0, 2, start);
    health.report_success(test::peer(health, 0));
    fail(health, 0, 2, start);
    CHECK(health.usable(test::peer(health, 0), start));
}

TEST_CASE("an ejected server gets one trial request when the ejection expires") {
    std::vector<HealthEvent> events;
    Health health(2, Ejection{1, 10s}, std::make_unique<HealthRecorder>(events));
    fail(health, 0, 1, start);
    const auto later = start + 10s;
    REQUIRE(health.admit(test::peer(health, 0), later));
    CHECK_FALSE(health.admit(test::peer(health, 0), later));
    CHECK_FALSE(health.usable(test::peer(health, 0), later));

    SECTION("a successful trial restores the server") {
        health.report_success(test::peer(health, 0));
        CHECK(health.admit(test::peer(health, 0), later));
        CHECK(health.admit(test::peer(health, 0), later));
        REQUIRE(events.size() == 2);
        CHECK(events[1].change == ServerChange::returned);
    }
    SECTION("a failed trial doubles the ejection time without another notification") {
        fail(health, 0, 1, later);
        CHECK_FALSE(health.usable(test::peer(health, 0), later + 20s - 1ms));
        CHECK(health.usable(test::peer(health, 0), later + 20s));
        CHECK(events.size() == 1);
    }
    SECTION("a trial without a result allows another trial after the ejection time") {
        CHECK_FALSE(health.admit(test::peer(health, 0), later + 10s - 1ms));
        CHECK(health.admit(test::peer(health, 0), later + 10s));
    }
}

TEST_CASE("a server's ejection time doubles after each failed trial request, up to ten times the initial value") {
    Health health(2, Ejection{1, 1s});
    auto now = start;
    fail(health, 0, 1, now);
    for (const auto duration : {1s, 2s, 4s, 8s, 10s, 10s, 10s}) {
        INFO(duration.count());
        CHECK_FALSE(health.usable(test::peer(health, 0), now + duration - 1ms));
        now += duration;
        REQUIRE(health.admit(test::peer(health, 0), now));
        fail(health, 0, 1, now);
    }
    health.report_success(test::peer(health, 0));
    fail(health, 0, 1, now);
    CHECK(health.usable(test::peer(health, 0), now + 1s));
}

TEST_CASE("failures while a server is ejected do not extend the ejection") {
    Health health(2, Ejection{2, 10s});
    fail(health, 0, 2, start);
    fail(health, 0, 5, start + 9s);
    CHECK(health.usable(test::peer(health, 0), start + 10s));
}

TEST_CASE("a successful request to an ejected server returns it to load balancing") {
    Health health(2, Ejection{2, 10s});
    fail(health, 0, 2, start);
    health.report_success(test::peer(health, 0));
    CHECK(health.usable(test::peer(health, 0), start));
}

TEST_CASE("ejection is disabled for a single server or a failure threshold of zero") {
    Health single(1, Ejection{1, 10s});
    fail(single, 0, 10, start);
    CHECK(single.usable(test::peer(single, 0), start));
    Health disabled(2, Ejection{0, 10s});
    fail(disabled, 0, 10, start);
    CHECK(disabled.usable(test::peer(disabled, 0), start));
}

TEST_CASE("a server that is marked down is unusable until active checks mark it up") {
    std::vector<HealthEvent> events;
    Health health(1, Ejection{3, 10s}, std::make_unique<HealthRecorder>(events));
    health.set_status(test::peer(health, 0), Status::up, "healthy");
    CHECK(events.empty());
    health.set_status(test::peer(health, 0), Status::down, "status 503");
    health.set_status(test::peer(health, 0), Status::down, "status 503");
    CHECK_FALSE(health.usable(test::peer(health, 0), start));
    CHECK_FALSE(health.admit(test::peer(health, 0), start + 1h));
    CHECK(health.status(test::peer(health, 0)) == Status::down);
    CHECK(test::peer(health, 0).down_count() == 1);
    health.report_success(test::peer(health, 0));
    CHECK_FALSE(health.usable(test::peer(health, 0), start));
    health.set_status(test::peer(health, 0), Status::up, "health checks passed");
    CHECK(health.usable(test::peer(health, 0), start));
    REQUIRE(events.size() == 2);
    CHECK(events[0].change == ServerChange::went_down);
    CHECK(events[0].reason == "status 503");
    CHECK(events[1].change == ServerChange::came_up);
}

TEST_CASE("marking a server up also ends its ejection") {
    std::vector<HealthEvent> events;
    Health health(2, Ejection{1, 10s}, std::make_unique<HealthRecorder>(events));
    health.set_status(test::peer(health, 0), Status::down, "status 503");
    fail(health, 0, 1, start);
    health.report_success(test::peer(health, 0));
    fail(health, 0, 1, start);
    health.set_status(test::peer(health, 0), Status::up, "healthy");
    CHECK(health.usable(test::peer(health, 0), start));
    REQUIRE(events.size() == 2);
    CHECK(events[1].change == ServerChange::came_up);
}

TEST_CASE("only one of several threads may send the trial request to an ejected server") {
    Health health(2, Ejection{1, 10s});
    fail(health, 0, 1, start);
    std::atomic<int> admitted = 0;
    std::vector<std::thread> threads;
    for (int i = 0; i < 4; ++i) {
        threads.emplace_back([&] {
            for (int attempt = 0; attempt < 1000; ++attempt)
                admitted += health.admit(test::peer(health, 0), start + 10s) ? 1 : 0;
        });
    }
    for (auto& thread : threads) thread.join();
    CHECK(admitted == 1);
}

TEST_CASE("each address of a server has its own health, which lasts while the address remains") {
    std::vector<HealthEvent> events;
    Health health(1, Ejection{1, 10s}, std::make_unique<HealthRecorder>(events));
    health.set_addresses(0, {"10.0.0.2", "10.0.0.1"});
    fail(health, 1, 1, start);
    const auto before = health.peers();
    const auto version = health.version();
    health.set_addresses(0, {"10.0.0.1", "10.0.0.2"});
    CHECK(health.version() == version);

    health.set_addresses(0, {"10.0.0.3", "10.0.0.2"});
    CHECK(health.version() != version);
    CHECK(health.peers().at(0) == before.at(1));
    CHECK_FALSE(health.usable(test::peer(health, 0), start));
    CHECK(health.usable(test::peer(health, 1), start));
    events.clear();
    health.report_failure(*before.at(0), start);  // A request to the removed address ends late.
    CHECK(events.empty());

    health.set_addresses(0, {});
    REQUIRE(health.peers().size() == 1);
    CHECK(test::peer(health, 0).address().empty());
}

}  // namespace health_test
