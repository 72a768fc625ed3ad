#pragma once
// A scope guard for gauges that several threads share, such as the number of open connections.

#include <atomic>
#include <utility>

namespace oncegate::async {

/// Increments a counter on construction and decrements it on destruction. The counter must outlive the guard.
class CounterGuard {
 public:
    /// Creates an empty guard that is not attached to a counter.
    CounterGuard() = default;
    explicit CounterGuard(std::atomic<int>* counter) : counter_(counter) {
        if (counter_ != nullptr) counter_->fetch_add(1, std::memory_order_relaxed);
    }
    CounterGuard(CounterGuard&& other) noexcept : counter_(std::exchange(other.counter_, nullptr)) {}
    CounterGuard& operator=(CounterGuard&& other) noexcept {
        std::swap(counter_, other.counter_);
        return *this;
    }
    ~CounterGuard() {
        if (counter_ != nullptr) counter_->fetch_sub(1, std::memory_order_relaxed);
    }

 private:
    std::atomic<int>* counter_ = nullptr;
};

}  // namespace oncegate::async
