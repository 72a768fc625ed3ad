#include "async/parallel.hpp"

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/post.hpp>

#include "support/catch.hpp"
#include "support/run.hpp"

namespace parallel_test {

using namespace oncegate;
using test::run;

namespace {

Task<void> finish_soon() { co_await asio::post(use_task); }

Task<int> return_soon(int value) {
    co_await asio::post(use_task);
    co_return value;
}

Task<void> throw_soon(std::exception_ptr error) {
    co_await asio::post(use_task);
    std::rethrow_exception(error);
}

Task<void> fail_soon() { return throw_soon(std::make_exception_ptr(std::bad_alloc())); }

/// Ends with the exception of its cancellation.
Task<void> wait_forever() {
    const auto executor = co_await asio::this_coro::executor;
    Timer timer(executor, Timer::time_point::max());
    co_await timer.async_wait(use_task);
}

Task<int> return_when_cancelled() {
    const auto executor = co_await asio::this_coro::executor;
    Timer timer(executor, Timer::time_point::max());
    co_await timer.async_wait(as_result);
    co_return 1;
}

Task<void> fail_when_cancelled() {
    co_await return_when_cancelled();
    throw std::bad_alloc();
}

}  // namespace

TEST_CASE("first_of returns the task that ended first, and ignores the cancellation of the other") {
    asio::io_context io;
    CHECK(run(io, async::first_of(finish_soon(), wait_forever())) == 0);
    CHECK(run(io, async::first_of(wait_forever(), finish_soon())) == 1);
}

TEST_CASE("first_of rethrows an exception without waiting for the other task") {
    asio::io_context io;
    CHECK_THROWS_AS(run(io, async::first_of(fail_soon(), wait_forever())), std::bad_alloc);
    CHECK_THROWS_AS(run(io, async::first_of(wait_forever(), fail_soon())), std::bad_alloc);
}

TEST_CASE("first_of rethrows the failure of a task that it has cancelled") {
    asio::io_context io;
    CHECK_THROWS_AS(run(io, async::first_of(finish_soon(), fail_when_cancelled())), std::bad_alloc);
}

TEST_CASE("first_of rethrows an aborted operation that nothing has cancelled") {
    asio::io_context io;
    const auto aborted = std::make_exception_ptr(boost::system::system_error(asio::error::operation_aborted));
    std::optional<int> unused;
    auto other = async::store_result(return_when_cancelled(), unused);
    CHECK_THROWS_AS(run(io, async::first_of(throw_soon(aborted), std::move(other))), boost::system::system_error);
}

TEST_CASE("cancelling the caller of first_of cancels both tasks") {
    asio::io_context io;
    asio::cancellation_signal signal;
    std::optional<std::exception_ptr> ended;
    const auto on_end = [&](const std::exception_ptr& error, std::size_t) { ended = error; };
    asio::co_spawn(io, async::first_of(wait_forever(), wait_forever()),
                   asio::bind_cancellation_slot(signal.slot(), on_end));
    io.poll();
    signal.emit(asio::cancellation_type::terminal);
    test::run_until(io, [&] { return ended.has_value(); });
    const auto error = ended.value_or(nullptr);
    REQUIRE(error);
    CHECK_THROWS_AS(std::rethrow_exception(error), boost::system::system_error);
}

TEST_CASE("with_interruption returns a result only if the operation ended first") {
    asio::io_context io;
    CHECK(run(io, async::with_interruption(return_soon(7), wait_forever())) == 7);
    CHECK(run(io, async::with_interruption(return_when_cancelled(), finish_soon())) == std::nullopt);
    CHECK_THROWS_AS(run(io, async::with_interruption(return_when_cancelled(), fail_soon())), std::bad_alloc);
}

TEST_CASE("both_of waits for both tasks") {
    asio::io_context io;
    std::optional<int> result;
    run(io, async::both_of(finish_soon(), async::both_of(finish_soon(), async::store_result(return_soon(7), result))));
    CHECK(result == 7);
}

TEST_CASE("both_of rethrows the exception, not the cancellation that it causes") {
    asio::io_context io;
    CHECK_THROWS_AS(run(io, async::both_of(wait_forever(), fail_soon())), std::bad_alloc);
    CHECK_THROWS_AS(run(io, async::both_of(fail_soon(), wait_forever())), std::bad_alloc);
    CHECK_THROWS_AS(run(io, async::both_of(finish_soon(), fail_soon())), std::bad_alloc);
}

}  // namespace parallel_test
