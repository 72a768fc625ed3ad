#include "async/work_queue.hpp"

#include <unistd.h>

namespace oncegate::async {

namespace {

std::exception_ptr exception_of(const std::function<void()>& job) {
    try {
        job();
    } catch (...) {
        return std::current_exception();
    }
    return nullptr;
}

/// Gives the event loops precedence over the calling thread. On Linux, each thread has its own nice value. A sandbox
/// may forbid the change, which affects only latency.
void lower_thread_priority() { [[maybe_unused]] thread_local const int priority = ::nice(5); }

}  // namespace

bool WorkQueue::start_thread() {
    try {
        if (!thread_) thread_.emplace("oncegate-work");
    } catch (const std::exception&) {
        return false;  // The next job tries again.
    }
    return true;
}

Task<bool> WorkQueue::run(std::function<void()> job, std::chrono::milliseconds timeout, ClientId client,
                          Event* interrupt) {
    const auto permit = co_await turn_.acquire(timeout, interrupt, client);
    if (!permit || !start_thread()) co_return false;
    auto call = thread_->run([&job] {
        lower_thread_priority();
        return exception_of(job);
    });
    co_await asio::this_coro::throw_if_cancelled(false);
    const auto error = co_await std::move(call);
    co_await asio::this_coro::throw_if_cancelled(true);
    if (error) std::rethrow_exception(error);
    co_return true;
}

Task<void> run_on_new_thread(std::function<void()> job) {
    const Executor executor = co_await asio::this_coro::executor;
    WorkQueue queue(executor);
    const bool has_run = co_await queue.run(job, std::chrono::milliseconds(0), ClientId());
    if (!has_run) job();
}

}  // namespace oncegate::async
