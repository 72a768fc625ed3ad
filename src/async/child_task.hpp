#pragma once
// A coroutine that runs concurrently with its parent and may use the parent's local variables.

#include <boost/asio/co_spawn.hpp>
#include <exception>

#include "async/event.hpp"
#include "base/result.hpp"

namespace oncegate::async {

/// Starts a coroutine (the child) that the calling coroutine (the parent) awaits later. The parent must call join() on
/// every code path before it destroys this object.
///
/// Cancelling the parent does not cancel the child. A cancelled parent must therefore make the child's pending I/O
/// fail, for example by closing its socket, so that join() can return.
class ChildTask {
 public:
    ChildTask(const Executor& executor, Task<void> task) : finished_(executor) {
        asio::co_spawn(executor, std::move(task),
                       [this](std::exception_ptr error) { finished_.set(std::move(error)); });
    }
    ~ChildTask() { base::require(is_finished(), "a child task was not joined"); }
    ChildTask(const ChildTask&) = delete;
    ChildTask& operator=(const ChildTask&) = delete;

    bool is_finished() const { return finished_.is_set(); }

    /// Waits for the child. The first call rethrows the child's exception, if there was one.
    Task<void> join() {
        const auto error = co_await finished_.get();
        if (error) std::rethrow_exception(error);
    }

 private:
    OneShot<std::exception_ptr> finished_;
};

/// Returns the result of `work`. If `work` throws or is cancelled, this awaits `cleanup()` and then rethrows.
template <class T, class Cleanup>
Task<T> on_exception(Task<T> work, Cleanup cleanup) {
    std::exception_ptr error;
    try {
        co_return co_await std::move(work);
    } catch (...) {
        error = std::current_exception();
    }
    co_await asio::this_coro::throw_if_cancelled(false);
    co_await asio::this_coro::reset_cancellation_state(asio::disable_cancellation());
    co_await cleanup();
    std::rethrow_exception(error);
}

}  // namespace oncegate::async
