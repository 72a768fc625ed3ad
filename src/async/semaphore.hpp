#pragma once
// A counting semaphore with a bounded first-in, first-out queue.

#include <list>
#include <memory>

#include "async/one_shot.hpp"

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
    /// Waits for a permit. Fails if the queue is full, `timeout` expires or `interrupt` is set.
    Task<Permit> acquire(std::chrono::milliseconds timeout, Event* interrupt = nullptr);

 private:
    struct Waiter;
    void release();
    void preempt();

    Executor executor_;
    std::size_t capacity_;
    std::size_t in_use_ = 0;
    std::list<Waiter*> queue_;
    std::list<Preemption*> preemptible_;
};

}  // namespace oncegate::async
