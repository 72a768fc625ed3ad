#include "async/event.hpp"
#include "async/task_set.hpp"
#include "support/catch.hpp"
#include "support/run.hpp"

namespace event_test {

using namespace oncegate;
using namespace std::chrono_literals;

TEST_CASE("setting an event ends all current and later waits") {
    asio::io_context io;
    async::Event event;
    Timer first(io, 1h);
    Timer second(io, 1h);
    async::TaskSet tasks(io.get_executor(), [](std::exception_ptr) { FAIL("a wait threw"); });
    tasks.spawn(event.wait(first));
    tasks.spawn(event.wait(second));
    io.poll();
    CHECK(tasks.size() == 2);
    event.set();
    test::run(io, tasks.wait_empty());
    test::run(io, event.wait(first));
    CHECK(event.is_set());
}

TEST_CASE("an event does not cancel the timer of a wait that has ended") {
    asio::io_context io;
    async::Event event;
    Timer timer(io, 1h);
    async::TaskSet tasks(io.get_executor(), [](std::exception_ptr) {});
    tasks.spawn(event.wait(timer));
    SECTION("the timer expires") { timer.expires_after(1ms); }
    SECTION("the task is cancelled") {
        io.poll();
        tasks.cancel_all();
    }
    test::run(io, tasks.wait_empty());
    CHECK_FALSE(event.is_set());
    timer.expires_after(1h);
    timer.async_wait([](error_code) {});
    event.set();
    CHECK(timer.cancel() == 1);
}

TEST_CASE("an event interrupts a wait on a OneShot only if the OneShot has no value yet") {
    asio::io_context io;
    async::Event event;
    async::OneShot<int> value(io.get_executor());
    event.set();
    CHECK_FALSE(test::run(io, value.get_within(1h, &event)).has_value());
    value.set(7);
    CHECK(test::run(io, value.get_within(1h, &event)) == 7);
}

}  // namespace event_test
