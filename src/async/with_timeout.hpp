#pragma once
// Applies a timeout to any task. This costs two coroutines and a timer, so I/O on a hot path should use
// net::Stream::deadline() instead.

#include <boost/asio/experimental/awaitable_operators.hpp>
#include <boost/asio/this_coro.hpp>
#include <chrono>
#include <optional>
#include <utility>

#include "async/task.hpp"

namespace oncegate::async {

/// Returns the result of `operation`, or nullopt if `timeout` expires first. After a timeout the operation has been
/// cancelled and is no longer running, but its side effects may already have occurred.
///
/// `operation` must support Asio's `terminal` cancellation type. It must not throw, because the exception would be
/// discarded.
template <class T>
Task<std::optional<T>> with_timeout(std::chrono::milliseconds timeout, Task<T> operation) {
    using namespace boost::asio::experimental::awaitable_operators;
    Timer timer(co_await boost::asio::this_coro::executor, timeout);
    auto result = co_await (std::move(operation) || timer.async_wait(as_result));
    if (result.index() == 1) co_return std::nullopt;
    co_return std::get<0>(std::move(result));
}

}  // namespace oncegate::async
