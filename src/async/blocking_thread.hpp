#pragma once
// Runs blocking calls (DNS lookups, file I/O, synchronous libraries) on a dedicated thread, one at a time, so that they
// do not stall an event loop.

#include <pthread.h>

#include <boost/asio/post.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/thread_pool.hpp>
#include <exception>
#include <memory>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>

#include "async/event.hpp"
#include "async/task.hpp"

namespace oncegate::async {

/// A thread with a queue of blocking calls. run() is thread-safe. The object must be destroyed before the io_contexts
/// of its callers. The destructor waits for the running call and discards queued calls.
class BlockingThread {
 public:
    /// `name` is the thread name that tools such as top display. It is truncated to 15 characters.
    explicit BlockingThread(const std::string& name) : thread_(1) {
        boost::asio::post(thread_, [name] { pthread_setname_np(pthread_self(), name.substr(0, 15).c_str()); });
    }

    /// Runs `call` on the thread, then returns its result or rethrows its exception on the caller's executor.
    /// If the caller is cancelled, it resumes immediately while `call` continues, so `call` must own all of its data.
    template <class Call>
    Task<std::invoke_result_t<Call>> run(Call call);

    /// Releases `object` on the thread, before any later call runs.
    void dispose(std::shared_ptr<void> object) {
        boost::asio::post(thread_, [object = std::move(object)] {});
    }

 private:
    boost::asio::thread_pool thread_;
};

template <class Call>
Task<std::invoke_result_t<Call>> BlockingThread::run(Call call) {
    using Result = std::invoke_result_t<Call>;
    using Outcome = std::variant<Result, std::exception_ptr>;
    const Executor executor = co_await boost::asio::this_coro::executor;
    // Ownership is shared because the call can outlive a cancelled caller.
    const auto slot = std::make_shared<OneShot<Outcome>>(executor);
    auto work = [slot, executor, call = std::move(call)]() mutable {
        auto outcome = [&]() -> Outcome {
            try {
                return Outcome(std::in_place_index<0>, call());
            } catch (...) {
                return Outcome(std::in_place_index<1>, std::current_exception());
            }
        }();
        auto deliver = [slot = std::move(slot), outcome = std::move(outcome)]() mutable {
            slot->set(std::move(outcome));
        };
        boost::asio::post(executor, std::move(deliver));
    };
    boost::asio::post(thread_, std::move(work));
    Outcome outcome = co_await slot->get();
    if (outcome.index() == 1) std::rethrow_exception(std::get<1>(outcome));
    co_return std::get<0>(std::move(outcome));
}

}  // namespace oncegate::async
