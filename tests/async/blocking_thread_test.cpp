#include "async/blocking_thread.hpp"

#include <pthread.h>

#include <array>
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <future>
#include <stdexcept>
#include <thread>

#include "async/task.hpp"
#include "support/catch.hpp"
#include "support/run.hpp"

namespace blocking_thread_test {

using namespace oncegate;
namespace asio = boost::asio;
using test::run;

namespace {

Task<std::thread::id> thread_id_after_call(async::BlockingThread& blocking) {
    auto call = [] { return 1; };
    co_await blocking.run(std::move(call));
    co_return std::this_thread::get_id();
}

/// Blocks the thread until `released` is ready.
struct BlockingCall {
    std::shared_future<void> released;
    int operator()() const {
        released.wait();
        return 9;
    }
};

}  // namespace

TEST_CASE("a blocking call runs on the named thread and the caller resumes on its own thread") {
    asio::io_context io;
    async::BlockingThread blocking("oncegate-files");
    auto name = [] {
        std::array<char, 16> text{};
        pthread_getname_np(pthread_self(), text.data(), text.size());
        return std::string(text.data());
    };
    CHECK(run(io, blocking.run(name)) == "oncegate-files");
    CHECK(run(io, thread_id_after_call(blocking)) == std::this_thread::get_id());
}

TEST_CASE("an exception from a blocking call propagates to the caller") {
    asio::io_context io;
    async::BlockingThread blocking("blocking");
    auto failing_call = []() -> int { throw std::runtime_error("disk error"); };
    CHECK_THROWS_WITH(run(io, blocking.run(failing_call)), "disk error");
}

TEST_CASE("a blocking call and its result can be move-only") {
    asio::io_context io;
    async::BlockingThread blocking("blocking");
    auto call = [owned = std::make_unique<int>(5)]() mutable { return std::move(owned); };
    const auto result = run(io, blocking.run(std::move(call)));
    CHECK(*result == 5);
}

TEST_CASE("a cancelled caller returns while the call is still running") {
    asio::io_context io;
    async::BlockingThread blocking("blocking");
    std::promise<void> release;
    asio::cancellation_signal stop;
    bool finished = false;
    std::exception_ptr exception;
    BlockingCall call{release.get_future().share()};
    auto on_complete = [&](std::exception_ptr error, int) {
        exception = error;
        finished = true;
    };
    asio::co_spawn(io, blocking.run(call), asio::bind_cancellation_slot(stop.slot(), on_complete));
    asio::post(io, [&] { stop.emit(asio::cancellation_type::terminal); });
    test::run_until(io, [&] { return finished; });
    CHECK(exception != nullptr);

    release.set_value();  // The result of the cancelled call is discarded.
    auto next = [] { return 3; };
    CHECK(run(io, blocking.run(next)) == 3);
}

}  // namespace blocking_thread_test
