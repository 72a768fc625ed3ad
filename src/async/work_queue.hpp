#pragma once
// Runs jobs that are too long for an event loop on a second thread, and limits their total memory.

#include <condition_variable>
#include <functional>
#include <list>
#include <mutex>
#include <optional>

#include "async/blocking_thread.hpp"
#include "async/semaphore.hpp"

namespace oncegate::async {

/// Runs the jobs of one event loop on a thread that starts on demand. Jobs run one at a time, and clients take turns.
/// Not thread-safe. The queue must outlive pending run() calls.
class WorkQueue {
 public:
    explicit WorkQueue(Executor executor) : turn_(std::move(executor), 1) {}

    /// Runs `job` and rethrows its exception. Returns false without running it if `client` has too many waiting jobs,
    /// the job cannot start within `timeout` or before `interrupt` is set, or the thread cannot be started.
    ///
    /// A cancellation takes effect only after a running job has ended, so the job may refer to the caller's data.
    Task<bool> run(std::function<void()> job, std::chrono::milliseconds timeout, ClientId client,
                   Event* interrupt = nullptr);

    /// Releases an object whose destructor can block. If the thread is running, it does so before the next job.
    void dispose(std::shared_ptr<void> object) {
        if (thread_) thread_->dispose(std::move(object));
    }

 private:
    bool start_thread();

    Semaphore turn_;
    std::optional<BlockingThread> thread_;
};

/// Limits the total memory of the jobs that run at the same time on different threads. Thread-safe.
class MemoryGate {
 public:
    /// Blocks until `bytes` more fit into `capacity` or no other job is running, and then calls `job`. Callers proceed
    /// in the order of their arrival. Returns false without calling `job` if `timeout` expires first.
    bool run(std::uint64_t bytes, std::uint64_t capacity, std::chrono::milliseconds timeout,
             const std::function<void()>& job);

 private:
    std::mutex mutex_;
    std::condition_variable changed_;
    std::list<std::uint64_t> waiting_;
    std::uint64_t in_use_ = 0;
};

}  // namespace oncegate::async
