#pragma once
// Events that coroutines can wait for, with or without a value. They are not thread-safe: another thread must post its
// set() call to the executor of the waiting coroutine.

#include <chrono>
#include <list>
#include <optional>
#include <utility>

#include "async/task.hpp"

namespace oncegate::async {

/// A flag that coroutines can wait for. Once set, it stays set. It must be used on a single event loop and must outlive
/// pending wait() calls.
class Event {
 public:
    bool is_set() const { return is_set_; }

    void set() {
        is_set_ = true;
        for (auto* timer : timers_) timer->cancel();
    }

    /// Waits until the event is set, or until `timer` expires or is cancelled.
    Task<void> wait(Timer& timer) {
        if (is_set_) co_return;
        const Registration registration{timers_, timers_.insert(timers_.end(), &timer)};
        co_await timer.async_wait(as_result);
    }

 private:
    struct Registration {
        std::list<Timer*>& timers;
        std::list<Timer*>::iterator position;
        ~Registration() { timers.erase(position); }
    };

    std::list<Timer*> timers_;
    bool is_set_ = false;
};

/// A single-assignment value that one coroutine can await, typically to receive the result of a callback.
template <class T>
class OneShot {
 public:
    explicit OneShot(const Executor& executor) : timer_(executor, Timer::time_point::max()) {}

    /// Stores the value and wakes the waiter. Calls after the first are ignored.
    void set(T value) {
        if (value_) return;
        value_.emplace(std::move(value));
        timer_.cancel();
    }

    bool is_set() const { return value_.has_value(); }

    /// Waits for the value without a timeout and moves it out.
    Task<T> get() {
        while (!value_) co_await timer_.async_wait(as_result);
        co_return std::move(*value_);
    }

    /// Waits until the value is set, without consuming it.
    Task<void> wait() {
        while (!value_) co_await timer_.async_wait(as_result);
    }

    /// Returns the value, or nullopt if `timeout` expires or `interrupt` is set first. The caller may then wait again.
    Task<std::optional<T>> get_within(std::chrono::milliseconds timeout, Event* interrupt = nullptr) {
        if (!value_) {
            timer_.expires_after(timeout);
            if (interrupt != nullptr) {
                co_await interrupt->wait(timer_);
            } else {
                co_await timer_.async_wait(as_result);
            }
            timer_.expires_at(Timer::time_point::max());
        }
        if (!value_) co_return std::nullopt;
        co_return std::move(*value_);
    }

 private:
    Timer timer_;
    std::optional<T> value_;
};

}  // namespace oncegate::async
