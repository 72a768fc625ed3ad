#include "async/child_task.hpp"
#include <stdexcept>
#include "async/task_set.hpp"
#include "support/catch.hpp"
#include "support/run.hpp"

namespace child_task_test {

using namespace oncegate;
using async::ChildTask;
using test::run;

namespace {

Task<void> throw_error() {
    throw std::runtime_error("expected");
    co_return;
}

}  // namespace

TEST_CASE("a child task runs without being joined") {
    asio::io_context io;
    async::OneShot<int> gate(io.get_executor());
    ChildTask child(io.get_executor(), gate.wait());
    io.poll();
    CHECK_FALSE(child.is_finished());
    gate.set(1);
    io.poll();
    CHECK(child.is_finished());
    run(io, child.join());
}

TEST_CASE("only the first join rethrows the exception of a child task") {
    asio::io_context io;
    ChildTask child(io.get_executor(), throw_error());
    CHECK_THROWS_WITH(run(io, child.join()), "expected");
    CHECK_NOTHROW(run(io, child.join()));
}

TEST_CASE("on_exception runs the cleanup only after an exception") {
    asio::io_context io;
    async::OneShot<int> value(io.get_executor());
    value.set(7);
    int cleanups = 0;
    const auto cleanup = [&] {
        ++cleanups;
        return value.wait();
    };
    CHECK(run(io, async::on_exception(value.get(), cleanup)) == 7);
    CHECK(cleanups == 0);
    CHECK_THROWS_WITH(run(io, async::on_exception(throw_error(), cleanup)), "expected");
    CHECK(cleanups == 1);
}

TEST_CASE("on_exception lets a cancelled parent join its child") {
    asio::io_context io;
    async::OneShot<int> gate(io.get_executor());
    async::OneShot<int> never(io.get_executor());
    std::exception_ptr error;
    async::TaskSet tasks(io.get_executor(), [&](std::exception_ptr thrown) { error = thrown; });
    ChildTask child(io.get_executor(), gate.wait());
    tasks.spawn(async::on_exception(never.wait(), [&] { return child.join(); }));
    io.poll();
    // The second cancellation arrives during the cleanup.
    for (int i = 0; i < 2; ++i) {
        tasks.cancel_all();
        io.poll();
        CHECK(tasks.size() == 1);
        CHECK_FALSE(child.is_finished());
    }
    gate.set(1);
    run(io, tasks.wait_empty());
    CHECK(child.is_finished());
    REQUIRE(error);
    CHECK_THROWS_AS(std::rethrow_exception(error), boost::system::system_error);
}

}  // namespace child_task_test
