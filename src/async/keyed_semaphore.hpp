#pragma once
// One semaphore for each key that is in use.

#include <map>
#include <string>

#include "async/semaphore.hpp"

namespace oncegate::async {

/// Limits concurrency separately for each key. Not thread-safe. The object must outlive its permits and pending
/// acquire() calls.
class KeyedSemaphore {
 public:
    struct Permit {
        std::shared_ptr<Semaphore> semaphore;
        Semaphore::Permit permit;
    };

    KeyedSemaphore(Executor executor, Event& interrupt) : executor_(std::move(executor)), interrupt_(interrupt) {}

    /// Waits for one of the `capacity` permits of `key`. Returns nullopt if the queue is full, the interrupt is set
    /// first, or the wait exceeds 24 hours.
    Task<std::optional<Permit>> acquire(std::string key, std::size_t capacity);
    /// Returns the number of keys in use.
    std::size_t size() const { return semaphores_.size(); }

 private:
    Executor executor_;
    Event& interrupt_;
    /// The capacity is part of the key, so that a changed limit applies even if the queue never becomes empty.
    std::map<std::pair<std::string, std::size_t>, std::weak_ptr<Semaphore>> semaphores_;
};

}  // namespace oncegate::async
