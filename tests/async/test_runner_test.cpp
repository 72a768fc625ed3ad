// Tests what support/run.hpp does with a task that times out. Many fixtures run the event loop again in their
// destructors, when the variables of the test no longer exist.

#include <boost/asio/this_coro.hpp>

#include "support/catch.hpp"
#include "support/run.hpp"

namespace oncegate::test::test_runner_test {
namespace {

using namespace std::chrono_literals;

Task<int> wait_for(Timer& timer, bool can_be_cancelled) {
    if (!can_be_cancelled) co_await asio::this_coro::reset_cancellation_state(asio::disable_cancellation());
    co_await timer.async_wait(as_result);
    co_return 1;
}

TEST_CASE("a task that times out is cancelled before the test continues") {
    asio::io_context io;
    Timer timer(io, 1h);
    CHECK_THROWS_AS(run(io, wait_for(timer, true), 1s), std::runtime_error);
    CHECK(timer.cancel() == 0);
}

TEST_CASE("a task that ignores its cancellation can finish after the timeout was reported") {
    asio::io_context io;
    Timer timer(io, 1h);
    CHECK_THROWS_AS(run(io, wait_for(timer, false), 1s), std::runtime_error);
    CHECK(timer.cancel() == 1);
    io.restart();
    CHECK(io.run() > 0);
}

}  // namespace
}  // namespace oncegate::test::test_runner_test
