#pragma once
// Counting semaphores with a bounded queue in which clients take turns, for one resource or for each of many keys.

#include <list>
#include <map>
#include <memory>
#include <string>

#include "async/event.hpp"
#include "async/fair_queue.hpp"

namespace oncegate::async {

/// Limits how many coroutines use a resource concurrently. Not thread-safe. The semaphore must outlive its permits and
/// pending acquire() calls.
class Semaphore {
    struct Release {
        void operator()(Semaphore* semaphore) const { semaphore->release(); }
    };

 public:
    /// Holds one unit of the capacity until it is destroyed. A null permit means that the acquisition failed.
    using Permit = std::unique_ptr<Semaphore, Release>;

    /// Registers a permit holder that gives up its permit on request. For each caller that waits in acquire(), the
    /// semaphore sets the `signal` of one registration, oldest first. The semaphore must outlive the registration.
    class Preemption {
     public:
        explicit Preemption(Semaphore& semaphore);
        ~Preemption();
        Preemption(const Preemption&) = delete;
        Preemption& operator=(const Preemption&) = delete;

        OneShot<bool> signal;

     private:
        Semaphore& semaphore_;
        std::list<Preemption*>::iterator position_;
    };

    /// Creates a semaphore with `capacity` permits. A capacity of zero is treated as one.
    Semaphore(Executor executor, std::size_t capacity);

    std::size_t in_use() const { return in_use_; }
    std::size_t capacity() const { return capacity_; }

    Permit try_acquire();
    /// Waits for a permit. Fails if `client` has too many waiters, `timeout` expires or `interrupt` is set.
    Task<Permit> acquire(std::chrono::milliseconds timeout, Event* interrupt = nullptr, ClientId client = {});

 private:
    struct Waiter;
    void release();
    void preempt();

    Executor executor_;
    std::size_t capacity_;
    std::size_t in_use_ = 0;
    FairQueue<Waiter*> queue_;
    std::list<Preemption*> preemptible_;
};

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
