#pragma once
// Applies a timeout to any task. This costs several coroutines and a timer, so I/O on a hot path should use
// net::Stream::deadline() instead.

#include <boost/asio/this_coro.hpp>
#include <chrono>
#include <optional>
#include <utility>

#include "async/parallel.hpp"

namespace oncegate::async {

/// Returns after `duration`, or earlier if it is cancelled.
inline Task<void> wait_for_timeout(std::chrono::milliseconds duration) {
    const auto executor = co_await asio::this_coro::executor;
    Timer timer(executor, duration);
    co_await timer.async_wait(as_result);
}

/// Returns the result of `operation`, or nullopt if `timeout` expires first. After a timeout the operation has been
/// cancelled and is no longer running, but its side effects may already have occurred.
///
/// `operation` must support Asio's `terminal` cancellation type. Its exception is rethrown, unless it only reports the
/// cancellation.
template <class T>
Task<std::optional<T>> with_timeout(std::chrono::milliseconds timeout, Task<T> operation) {
    return with_interruption(std::move(operation), wait_for_timeout(timeout));
}

}  // namespace oncegate::async
