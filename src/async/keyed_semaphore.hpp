#pragma once
// Limits concurrency per string key. A key's semaphore is created on first use and freed when it is no longer needed.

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

    /// Waits until fewer than `capacity` callers hold a permit for `key`, then returns a permit. Returns nullopt if too
    /// many callers are already waiting, the constructor's `interrupt` event is set, or the wait exceeds 24 hours.
    Task<std::optional<Permit>> acquire(std::string key, std::size_t capacity);
    /// Returns the number of keys for which a caller holds a permit or is waiting for one.
    std::size_t size() const { return semaphores_.size(); }

 private:
    Executor executor_;
    Event& interrupt_;
    /// The semaphores, indexed by key and capacity. Passing a different capacity creates a new semaphore, so a changed
    /// limit takes effect even while the old semaphore is still in use.
    std::map<std::pair<std::string, std::size_t>, std::weak_ptr<Semaphore>> semaphores_;
};

}  // namespace oncegate::async
