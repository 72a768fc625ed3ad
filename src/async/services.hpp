#pragma once
// Runs the background work of an event loop: periodic steps, which continue after an exception, and loops that the
// process cannot work without.

#include <exception>
#include <functional>
#include <optional>
#include <string_view>
#include <type_traits>
#include <utility>

#include "async/task_set.hpp"

namespace oncegate::async {

using Delay = base::SteadyClock::duration;

/// The result of a periodic step: the delay before the next step, `no_more_steps`, or nullopt for the usual interval.
using NextStep = std::optional<Delay>;
inline constexpr Delay no_more_steps = Delay::max();

/// A timer that other code on the same event loop can interrupt. Only one coroutine may wait at a time.
class Wakeup {
 public:
    explicit Wakeup(const Executor& executor) : timer_(executor) {}

    /// Ends the current wait, or the next one if no coroutine is waiting.
    void notify();
    /// Waits until `delay` has passed, notify() is called or the caller is cancelled.
    Task<void> wait(Delay delay);

 private:
    Timer timer_;
    bool is_notified_ = false;
};

struct StepOptions {
    Delay first_delay = Delay::zero();
    Wakeup* wakeup = nullptr;  ///< Starts the next step early. It must outlive the service.
};

struct ServiceFailure {
    std::string_view name;
    std::exception_ptr error;
    bool has_stopped = false;  ///< If true, the service does not run again, and the process should stop.
};

/// A group of named background tasks. Names are not copied and must have static storage duration. Use it only on the
/// executor's thread, or before the event loop starts.
class Services {
 public:
    using OnFailure = std::function<void(const ServiceFailure&)>;

    /// `on_failure` is called for each exception in a service that has not been cancelled.
    Services(const Executor& executor, OnFailure on_failure);

    /// Calls `step` repeatedly, and waits for `interval` after each call, including one that throws. `step` returns
    /// void, Task<void> or Task<NextStep>. It is kept until the service ends, so its tasks may use its captures.
    template <class Step>
    void every(std::string_view name, Delay interval, Step step, StepOptions options = {}) {
        auto erased = [step = std::move(step)]() mutable { return call(step); };
        require(name, repeat(name, interval, std::move(erased), options));
    }

    /// Starts a loop that cannot be restarted. An exception is reported with ServiceFailure::has_stopped.
    void require(std::string_view name, Task<void> loop) { tasks_.spawn(supervise(name, std::move(loop))); }

    /// These functions have the same meaning as in TaskSet.
    void cancel_all();
    Task<void> wait_empty() { return tasks_.wait_empty(); }

    const OnFailure& on_failure() const { return on_failure_; }

 private:
    template <class Step>
    static Task<NextStep> call(Step& step) {
        using Returned = std::invoke_result_t<Step&>;
        NextStep next;
        if constexpr (std::is_void_v<Returned>) {
            step();
        } else if constexpr (std::is_same_v<Returned, Task<void>>) {
            co_await step();
        } else {
            next = co_await step();
        }
        co_return next;
    }

    Task<void> repeat(std::string_view name, Delay interval, std::function<Task<NextStep>()> step, StepOptions options);
    Task<void> supervise(std::string_view name, Task<void> loop);

    OnFailure on_failure_;
    TaskSet tasks_;
    bool is_cancelled_ = false;
};

}  // namespace oncegate::async
