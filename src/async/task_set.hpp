#pragma once
// Owned background tasks of one executor: nothing is ever detached. The owner can cancel all and wait for all.

#include <boost/asio/cancellation_signal.hpp>
#include <cstddef>
#include <exception>
#include <functional>
#include <list>

#include "async/task.hpp"

namespace oncegate::async {

/// Not thread-safe: every call from within the executor's loop, or before it runs.
class TaskSet {
 public:
    /// `on_exception` hears of exceptions that left a task; the task is over by then. It must not spawn.
    TaskSet(Executor executor, std::function<void(std::exception_ptr)> on_exception);
    ~TaskSet();
    TaskSet(const TaskSet&) = delete;
    TaskSet& operator=(const TaskSet&) = delete;

    /// Starts `task`. Its references must outlive the set's wait_empty().
    void spawn(Task<void> task);

    /// Asks every task to end (terminal cancellation); one that has not begun never does, nor one that is spawned
    /// later.
    void cancel_all();

    /// Returns once no task is left. One waiter at a time.
    Task<void> wait_empty();

    std::size_t size() const;

 private:
    struct Entry {
        boost::asio::cancellation_signal stop;
        bool started = false;
        bool stop_requested = false;  ///< before it began
    };
    static Task<void> run_task(Entry& entry, Task<void> task);

    Executor executor_;
    std::function<void(std::exception_ptr)> on_exception_;
    std::list<Entry> running_;
    bool cancelled_ = false;
    std::list<Entry> finished_;  ///< emptied by the next spawn()
    Timer emptied_;
};

}  // namespace oncegate::async
