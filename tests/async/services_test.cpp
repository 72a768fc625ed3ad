#include "async/services.hpp"

#include <stdexcept>
#include <string>
#include <vector>

#include "support/catch.hpp"
#include "support/run.hpp"

namespace services_test {

using namespace oncegate;
using namespace std::chrono_literals;

namespace {

struct Fixture {
    void stop() {
        services.cancel_all();
        test::run(io, services.wait_empty());
    }
    Task<void> start_and_wait(async::Delay time) {
        Timer timer(io.get_executor(), time);
        ++steps;
        co_await timer.async_wait(use_task);
    }
    Task<void> throw_after_a_step() {
        co_await start_and_wait(0s);
        throw std::runtime_error("broken");
    }
    Task<async::NextStep> run_three_times() { co_return ++steps < 3 ? async::Delay::zero() : async::no_more_steps; }

    asio::io_context io;
    int steps = 0;
    std::vector<std::string> failures;
    async::Services services{
        io.get_executor(), [this](const async::ServiceFailure& failure) {
            failures.push_back(std::string(failure.name) + (failure.has_stopped ? " stopped" : " continues"));
        }};
};

}  // namespace

TEST_CASE_METHOD(Fixture, "a periodic step runs again after an exception") {
    services.every("before suspending", 1ms, [this] {
        if (failures.empty()) throw std::runtime_error("broken");
    });
    services.every("after suspending", 1ms, [this] { return throw_after_a_step(); });
    test::run_until(io, [this] { return failures.size() >= 3; });
    stop();
    failures.resize(3);
    CHECK(failures == std::vector<std::string>{"before suspending continues", "after suspending continues",
                                               "after suspending continues"});
}

TEST_CASE_METHOD(Fixture, "a periodic step can choose its next delay and can end its service") {
    services.every("step", 1h, [this] { return run_three_times(); });
    test::run(io, services.wait_empty());
    CHECK(steps == 3);
    CHECK(failures.empty());
}

TEST_CASE_METHOD(Fixture, "a wakeup starts one more step, whether it arrives during a wait or during a step") {
    async::Wakeup wakeup(io.get_executor());
    const auto step = [&] {
        if (++steps == 1) wakeup.notify();
    };
    services.every("step", 1h, step, {.first_delay = 1h, .wakeup = &wakeup});
    io.poll();
    CHECK(steps == 0);
    wakeup.notify();
    test::run_until(io, [this] { return steps >= 2; });
    io.poll();
    stop();
    CHECK(steps == 2);
}

TEST_CASE_METHOD(Fixture, "an exception in a required loop is reported as the end of that service") {
    services.require("lease renewal", throw_after_a_step());
    test::run(io, services.wait_empty());
    CHECK(failures == std::vector<std::string>{"lease renewal stopped"});
}

TEST_CASE_METHOD(Fixture, "cancelling services is not a failure") {
    services.every("waiting", 1h, [this] { ++steps; });
    services.every("running", 0s, [this] { return start_and_wait(1h); });
    services.require("loop", start_and_wait(1h));
    test::run_until(io, [this] { return steps == 3; });
    stop();
    CHECK(steps == 3);
    CHECK(failures.empty());
}

}  // namespace services_test
