#pragma once
// A deadline for any awaitable. For single operations of a hot path use the stream's own deadline instead: this one
// starts two coroutines and a timer.

#include <boost/asio/experimental/awaitable_operators.hpp>
#include <boost/asio/this_coro.hpp>
#include <chrono>
#include <optional>
#include <utility>

#include "async/task.hpp"

namespace oncegate::async {

/// The result of `operation`, or nothing when `limit` passed: the operation has then been cancelled and has ended, and
/// may still have had its effect. `operation` must end when cancelled (terminal) and must not throw: an exception of
/// the loser would be lost.
template <class T>
Task<std::optional<T>> with_timeout(std::chrono::milliseconds limit, Task<T> operation) {
    using namespace boost::asio::experimental::awaitable_operators;
    Timer timer(co_await boost::asio::this_coro::executor, limit);
    auto winner = co_await (std::move(operation) || timer.async_wait(as_result));
    if (winner.index() == 1) co_return std::nullopt;
    co_return std::get<0>(std::move(winner));
}

}  // namespace oncegate::async
