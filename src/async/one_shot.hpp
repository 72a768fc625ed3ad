#pragma once
// One value, set once, awaited by one coroutine of the same executor. The seam between coroutines and whatever
// completes elsewhere: set() is called on the awaiting executor (from another thread: post there first).

#include <chrono>
#include <optional>
#include <utility>

#include "async/event.hpp"

namespace oncegate::async {

template <class T>
class OneShot {
 public:
    explicit OneShot(const Executor& executor) : wake_(executor, Timer::time_point::max()) {}

    /// The first call counts; later ones change nothing.
    void set(T value) {
        if (value_) return;
        value_.emplace(std::move(value));
        wake_.cancel();
    }

    bool is_set() const { return value_.has_value(); }

    /// The value; waits for it without limit.
    Task<T> get() {
        while (!value_) co_await wake_.async_wait(as_result);
        co_return std::move(*value_);
    }

    /// Returns once it is set; the value stays.
    Task<void> wait() {
        while (!value_) co_await wake_.async_wait(as_result);
    }

    /// Returns the value, or nullopt if `limit` expires or `interrupt` is set first. The caller may then wait again.
    Task<std::optional<T>> get_within(std::chrono::milliseconds limit, Event* interrupt = nullptr) {
        if (!value_) {
            wake_.expires_after(limit);
            if (interrupt != nullptr) {
                co_await interrupt->wait(wake_);
            } else {
                co_await wake_.async_wait(as_result);
            }
            wake_.expires_at(Timer::time_point::max());
        }
        if (!value_) co_return std::nullopt;
        co_return std::move(*value_);
    }

 private:
    Timer wake_;
    std::optional<T> value_;
};

}  // namespace oncegate::async
