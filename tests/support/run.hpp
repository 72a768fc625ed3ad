#pragma once
// Runs coroutines synchronously in tests. run(io, task()) returns the task's result or rethrows its exception. It
// throws std::runtime_error if the task times out.

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <chrono>
#include <exception>
#include <optional>
#include <stdexcept>
#include <utility>

#include "async/task.hpp"

namespace oncegate::test {

/// The default time that a test waits for an expected event.
constexpr std::chrono::seconds test_timeout{20};

/// Runs `io` until `done()` returns true. Unrelated handlers may still be pending afterwards.
template <class Done>
void run_until(boost::asio::io_context& io, Done done, std::chrono::seconds timeout = test_timeout) {
    const auto deadline = std::chrono::steady_clock::now() + timeout;
    io.restart();
    while (!done()) {
        if (io.run_one_until(deadline) == 0) throw std::runtime_error("the event loop timed out or ran out of work");
    }
}

inline void run(boost::asio::io_context& io, Task<void> task, std::chrono::seconds timeout = test_timeout) {
    bool finished = false;
    std::exception_ptr exception;
    boost::asio::co_spawn(io, std::move(task), [&](std::exception_ptr error) {
        exception = error;
        finished = true;
    });
    run_until(
        io, [&] { return finished; }, timeout);
    if (exception) std::rethrow_exception(exception);
}

template <class T>
Task<void> capture_result(Task<T> task, std::optional<T>& result) {
    result.emplace(co_await std::move(task));
}

template <class T>
T run(boost::asio::io_context& io, Task<T> task) {
    std::optional<T> result;
    run(io, capture_result(std::move(task), result));
    return std::move(*result);
}

}  // namespace oncegate::test
