#include "async/work_queue.hpp"

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <future>
#include <stdexcept>

#include "support/catch.hpp"
#include "support/run.hpp"

namespace work_queue_test {

using namespace oncegate;
using namespace std::chrono_literals;

namespace {

/// A queue whose first job runs until `release` is set.
struct BusyQueue {
    BusyQueue() {
        auto on_end = [this](std::exception_ptr, bool) { has_returned = true; };
        asio::co_spawn(io, queue.run([this] { released.wait(); }, 1h, {}),
                       asio::bind_cancellation_slot(stop.slot(), on_end));
        io.poll();
    }

    asio::io_context io;
    std::promise<void> release;
    std::future<void> released = release.get_future();
    async::WorkQueue queue{io.get_executor()};
    asio::cancellation_signal stop;
    bool has_returned = false;
};

}  // namespace

TEST_CASE_METHOD(BusyQueue, "clients take turns in a work queue") {
    std::string order;
    int finished = 0;
    for (const char name : std::string_view("aaab")) {
        asio::co_spawn(io, queue.run([&order, name] { order += name; }, 1h, static_cast<async::ClientId>(name)),
                       [&](std::exception_ptr, bool) { ++finished; });
    }
    io.poll();
    release.set_value();
    test::run_until(io, [&] { return finished == 4; });
    CHECK(order == "abaa");
}

TEST_CASE_METHOD(BusyQueue, "a job that cannot start in time does not run") {
    bool has_run = false;
    CHECK_FALSE(test::run(io, queue.run([&] { has_run = true; }, 1ms, {})));
    release.set_value();
    CHECK_THROWS_WITH(test::run(io, queue.run([] { throw std::runtime_error("next"); }, 1h, {})), "next");
    CHECK_FALSE(has_run);
}

TEST_CASE_METHOD(BusyQueue, "a cancelled caller waits for its running job") {
    stop.emit(asio::cancellation_type::terminal);
    io.poll();
    CHECK_FALSE(has_returned);
    release.set_value();
    test::run_until(io, [&] { return has_returned; });
}

}  // namespace work_queue_test
