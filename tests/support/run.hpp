#pragma once
// Runs coroutines synchronously in tests. run(io, task()) returns the task's result or rethrows its exception. It
// cancels a task that times out, and throws std::runtime_error.

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <chrono>
#include <exception>
#include <memory>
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

/// Owned by the completion handler too, because a task that ignores its cancellation outlives run().
struct RunState {
    boost::asio::cancellation_signal cancellation;
    bool finished = false;
    std::exception_ptr exception;
};

inline void run(boost::asio::io_context& io, Task<void> task, std::chrono::seconds timeout = test_timeout) {
    const auto state = std::make_shared<RunState>();
    const auto on_finished = [state](std::exception_ptr error) {
        state->exception = error;
        state->finished = true;
    };
    const auto is_finished = [&] { return state->finished; };
    boost::asio::co_spawn(io, std::move(task),
                          boost::asio::bind_cancellation_slot(state->cancellation.slot(), on_finished));
    try {
        run_until(io, is_finished, timeout);
    } catch (...) {
        // The exception destroys the test's variables, so the task must not resume when a fixture runs `io` again.
        state->cancellation.emit(boost::asio::cancellation_type::terminal);
        io.restart();
        const auto deadline = std::chrono::steady_clock::now() + timeout;
        while (!is_finished() && io.run_one_until(deadline) > 0) continue;
        throw;
    }
    if (state->exception) std::rethrow_exception(state->exception);
}

template <class T>
Task<void> capture_result(Task<T> task, std::optional<T>& result) {
    result.emplace(co_await std::move(task));
}

template <class T>
Task<void> share_result(Task<T> task, std::shared_ptr<std::optional<T>> result) {
    result->emplace(co_await std::move(task));
}

template <class T>
T run(boost::asio::io_context& io, Task<T> task, std::chrono::seconds timeout = test_timeout) {
    const auto result = std::make_shared<std::optional<T>>();
    run(io, share_result(std::move(task), result), timeout);
    return std::move(**result);
}

}  // namespace oncegate::test
