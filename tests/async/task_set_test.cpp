#include "async/task_set.hpp"

#include <boost/asio/post.hpp>
#include <boost/asio/this_coro.hpp>
#include <stdexcept>
#include <string>

#include "async/event.hpp"
#include "async/task.hpp"
#include "support/catch.hpp"
#include "support/run.hpp"

namespace task_set_test {

using namespace oncegate;
namespace asio = boost::asio;
using test::run;

namespace {

Task<void> wait_for(async::OneShot<int>& signal, int& value) { value = co_await signal.get(); }

Task<void> wait_forever(int& destroyed) {
    struct DestructionCounter {
        int& destroyed;
        ~DestructionCounter() { ++destroyed; }
    };
    const DestructionCounter counter{destroyed};
    Timer never(co_await asio::this_coro::executor, Timer::time_point::max());
    co_await never.async_wait(use_task);
}

Task<void> fail_with(const char* message) {
    co_await asio::post(use_task);
    throw std::runtime_error(message);
}

Task<void> no_op() { co_return; }

std::string exception_message(const std::exception_ptr& thrown) {
    try {
        std::rethrow_exception(thrown);
    } catch (const std::exception& error) {
        return error.what();
    }
}

}  // namespace

TEST_CASE("wait_empty waits for all spawned tasks") {
    asio::io_context io;
    async::TaskSet tasks(io.get_executor(),
                         [](const std::exception_ptr&) { FAIL("a task threw an unexpected exception"); });
    async::OneShot<int> signal(io.get_executor());
    int value = 0;
    tasks.spawn(wait_for(signal, value));
    tasks.spawn(no_op());
    CHECK(tasks.size() == 2);

    asio::post(io, [&] { signal.set(7); });
    run(io, tasks.wait_empty());
    CHECK(value == 7);
    CHECK(tasks.size() == 0);
}

TEST_CASE("wait_empty returns immediately for an empty task set") {
    asio::io_context io;
    async::TaskSet tasks(io.get_executor(), [](const std::exception_ptr&) {});
    run(io, tasks.wait_empty());
    CHECK(tasks.size() == 0);
}

TEST_CASE("cancel_all stops every task and its frame is destroyed before wait_empty returns") {
    asio::io_context io;
    int exceptions = 0;
    async::TaskSet tasks(io.get_executor(), [&](const std::exception_ptr&) { ++exceptions; });
    int destroyed = 0;
    for (int i = 0; i < 10; ++i) tasks.spawn(wait_forever(destroyed));
    asio::post(io, [&] { tasks.cancel_all(); });
    run(io, tasks.wait_empty());
    CHECK(destroyed == 10);
    CHECK(exceptions == 10);  // Cancellation throws an exception in each task.
}

TEST_CASE("a task that is cancelled before it starts never runs") {
    asio::io_context io;
    int exceptions = 0;
    async::TaskSet tasks(io.get_executor(), [&](const std::exception_ptr&) { ++exceptions; });
    int destroyed = 0;
    tasks.spawn(wait_forever(destroyed));
    tasks.cancel_all();
    run(io, tasks.wait_empty());
    CHECK(destroyed == 0);
    CHECK(exceptions == 0);
}

TEST_CASE("a task can cancel its own task set and return without suspending") {
    asio::io_context io;
    int exceptions = 0;
    async::TaskSet tasks(io.get_executor(), [&](const std::exception_ptr&) { ++exceptions; });
    const auto cancel = [&]() -> Task<void> {
        tasks.cancel_all();
        co_return;
    };
    int destroyed = 0;
    tasks.spawn(wait_forever(destroyed));
    tasks.spawn(cancel());
    run(io, tasks.wait_empty());
    CHECK(destroyed == 1);
    CHECK(exceptions == 1);
}

TEST_CASE("a task set can be reused after its tasks have finished") {
    asio::io_context io;
    async::TaskSet tasks(io.get_executor(), [](const std::exception_ptr&) {});
    for (int round = 0; round < 100; ++round) {
        tasks.spawn(no_op());
        tasks.spawn(no_op());
        run(io, tasks.wait_empty());
    }
    CHECK(tasks.size() == 0);
}

TEST_CASE("an uncaught exception is reported and does not affect other tasks") {
    asio::io_context io;
    std::string messages;
    async::TaskSet tasks(io.get_executor(),
                         [&](const std::exception_ptr& thrown) { messages += exception_message(thrown); });
    async::OneShot<int> signal(io.get_executor());
    int value = 0;
    tasks.spawn(wait_for(signal, value));
    tasks.spawn(fail_with("broken"));
    test::run_until(io, [&] { return !messages.empty(); });
    CHECK(messages == "broken");
    CHECK(tasks.size() == 1);
    signal.set(1);
    run(io, tasks.wait_empty());
}

}  // namespace task_set_test
