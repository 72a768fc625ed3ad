#pragma once
// Counters of resources that all threads share, such as connections, bytes or the requests of one client. Each use is
// counted until its guard is destroyed. Unlike a semaphore, a counter that is at its limit never makes the caller wait.

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <unordered_map>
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

/// Adds a reserved amount to the shared counter `total` and subtracts it on destruction. The counter must outlive the
/// reservation.
class Reservation {
 public:
    explicit Reservation(std::atomic<std::uint64_t>& total) : total_(total) {}
    ~Reservation() {
        if (size_ > 0) total_ -= size_;
    }
    Reservation(const Reservation&) = delete;
    Reservation& operator=(const Reservation&) = delete;

    /// Grows the reservation to `size`. Returns false and changes nothing if the total would exceed `limit`.
    bool grow_to(std::uint64_t size, std::uint64_t limit) {
        if (size <= size_) return true;
        auto current = total_.load();
        do {
            if (current + (size - size_) > limit) return false;
        } while (!total_.compare_exchange_weak(current, current + (size - size_)));
        size_ = size;
        return true;
    }

 private:
    std::atomic<std::uint64_t>& total_;
    std::uint64_t size_ = 0;
};

/// Counts the permits of each key. A key without permits uses no memory. Thread-safe; must outlive its permits.
class KeyedLimiter {
    struct Shard {
        std::mutex mutex;
        std::unordered_map<std::uint64_t, std::size_t> counts;
    };
    struct Release {
        std::uint64_t key;
        void operator()(Shard* shard) const {
            const std::lock_guard lock(shard->mutex);
            if (--shard->counts[key] == 0) shard->counts.erase(key);
        }
    };

 public:
    /// Counts towards the limit until it is reset or destroyed.
    using Permit = std::unique_ptr<Shard, Release>;

    /// Returns a permit, or null if `key` already has `limit` permits. `limit` must be at least 1.
    Permit try_acquire(std::uint64_t key, std::size_t limit) {
        auto& shard = shards_[key % shards_.size()];
        const std::lock_guard lock(shard.mutex);
        auto& count = shard.counts[key];
        if (count >= limit) return nullptr;
        ++count;
        return Permit(&shard, Release{key});
    }

 private:
    std::array<Shard, 32> shards_;
};

}  // namespace oncegate::async
