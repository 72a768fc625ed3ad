#pragma once
// Concurrent tasks whose results are needed together.

#include <boost/asio/co_spawn.hpp>
#include <exception>
#include <memory>
#include <vector>

#include "async/event.hpp"

namespace oncegate::async {

/// Runs the tasks concurrently, and returns their results in the same order. If a task throws, this rethrows after all
/// of them have finished. Cancelling the caller does not cancel the tasks, which then outlive it.
template <class T>
Task<std::vector<T>> run_all(std::vector<Task<T>> tasks) {
    struct Shared {
        Shared(const Executor& loop, std::size_t count) : results(count), running(count), done(loop) {}
        std::vector<T> results;
        std::exception_ptr error;
        std::size_t running;
        OneShot<bool> done;
    };
    const auto executor = co_await asio::this_coro::executor;
    const auto shared = std::make_shared<Shared>(executor, tasks.size());
    for (std::size_t index = 0; index < tasks.size(); ++index) {
        asio::co_spawn(executor, std::move(tasks[index]), [shared, index](const std::exception_ptr& error, T result) {
            if (error) shared->error = error;
            shared->results[index] = std::move(result);
            if (--shared->running == 0) shared->done.set(true);
        });
    }
    if (shared->running > 0) co_await shared->done.wait();
    if (shared->error) std::rethrow_exception(shared->error);
    co_return std::move(shared->results);
}

}  // namespace oncegate::async
