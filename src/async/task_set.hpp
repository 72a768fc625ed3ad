#pragma once
// Tracks the background tasks of one executor so that their owner can cancel them and wait for them to finish.

#include <boost/asio/cancellation_signal.hpp>
#include <cstddef>
#include <exception>
#include <functional>
#include <list>

#include "async/task.hpp"

namespace oncegate::async {

/// A group of background coroutines. Use it only on the executor's thread, or before the event loop starts.
class TaskSet {
 public:
    /// `on_exception` is called after a task has ended with an uncaught exception. It must not call spawn().
    TaskSet(Executor executor, std::function<void(std::exception_ptr)> on_exception);
    TaskSet(const TaskSet&) = delete;
    TaskSet& operator=(const TaskSet&) = delete;

    /// Starts `task`. Objects that the task references must stay valid until wait_empty() returns.
    void spawn(Task<void> task);

    /// Cancels every running task, using Asio's `terminal` cancellation type. Tasks that have not started, including
    /// tasks that are spawned later, never run.
    void cancel_all();

    /// Waits until all tasks have finished. Only one coroutine may wait at a time.
    Task<void> wait_empty();

    std::size_t size() const;

 private:
    struct Entry {
        boost::asio::cancellation_signal stop;
        bool started = false;
    };
    Task<void> run_task(Entry& entry, Task<void> task);

    Executor executor_;
    std::function<void(std::exception_ptr)> on_exception_;
    std::list<Entry> running_;
    bool cancelled_ = false;
    std::list<Entry> finished_;  ///< Entries of finished tasks. The next call to spawn() frees them.
    Timer empty_signal_;
};

}  // namespace oncegate::async
