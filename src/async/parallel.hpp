#pragma once
// Runs two tasks concurrently, and cancels one when the other has made it unnecessary.
//
// These functions replace Asio's awaitable operators, which lose exceptions: `||` discards one and waits for the other
// task, and `&&` can report the other task's cancellation instead. Here, an exception cancels the other task and is
// rethrown. Both tasks must support Asio's `terminal` cancellation type, and have ended when the call returns.

#include <cstddef>
#include <optional>
#include <utility>

#include "async/task.hpp"

namespace oncegate::async {

/// Waits until one task has ended, and cancels the other. Returns 0 if `first` ended first, and otherwise 1.
Task<std::size_t> first_of(Task<void> first, Task<void> second);

/// Waits until both tasks have ended.
Task<void> both_of(Task<void> first, Task<void> second);

/// Awaits `operation` and stores its value in `result`.
template <class T>
Task<void> store_result(Task<T> operation, std::optional<T>& result) {
    auto value = co_await std::move(operation);
    result.emplace(std::move(value));
}

/// Returns the result of `operation`, or nullopt if `interruption` ends first.
template <class T>
Task<std::optional<T>> with_interruption(Task<T> operation, Task<void> interruption) {
    std::optional<T> result;
    auto storing = store_result(std::move(operation), result);
    const auto winner = co_await first_of(std::move(storing), std::move(interruption));
    if (winner != 0) result.reset();
    co_return result;
}

}  // namespace oncegate::async
