#include "async/task_set.hpp"

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/this_coro.hpp>
#include <iterator>
#include <utility>

namespace oncegate::async {

TaskSet::TaskSet(Executor executor, std::function<void(std::exception_ptr)> on_exception)
    : executor_(std::move(executor)),
      on_exception_(std::move(on_exception)),
      empty_signal_(executor_, Timer::time_point::max()) {}

/// Runs `task` inside a wrapper that works around a problem in Boost 1.81. Without the wrapper, co_spawn throws an
/// exception into the event loop if the task is cancelled before it starts, or is cancelled and then finishes without
/// suspending.
Task<void> TaskSet::run_task(Entry& entry, Task<void> task) {
    entry.started = true;
    if (cancelled_) co_return;
    std::exception_ptr error;
    try {
        co_await std::move(task);
    } catch (...) {
        error = std::current_exception();
    }
    co_await asio::this_coro::throw_if_cancelled(false);
    if (error) std::rethrow_exception(error);
}

void TaskSet::spawn(Task<void> task) {
    finished_.clear();
    const auto entry = running_.emplace(running_.end());
    auto on_complete = [this, entry](std::exception_ptr error) {
        // The coroutine still references the entry's cancellation signal while this handler runs. Move the entry to
        // `finished_` instead of destroying it now.
        finished_.splice(finished_.end(), running_, entry);
        if (error) on_exception_(error);
        if (running_.empty()) empty_signal_.cancel();
    };
    asio::co_spawn(executor_, run_task(*entry, std::move(task)),
                   asio::bind_cancellation_slot(entry->stop.slot(), std::move(on_complete)));
}

void TaskSet::cancel_all() {
    cancelled_ = true;
    for (auto entry = running_.begin(); entry != running_.end();) {
        const auto next = std::next(entry);
        if (entry->started) entry->stop.emit(asio::cancellation_type::terminal);
        entry = next;
    }
}

Task<void> TaskSet::wait_empty() {
    while (!running_.empty()) co_await empty_signal_.async_wait(as_result);
}

std::size_t TaskSet::size() const { return running_.size(); }

}  // namespace oncegate::async
