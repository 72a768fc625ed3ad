#include "async/services.hpp"

#include <boost/asio/this_coro.hpp>

namespace oncegate::async {

void Wakeup::notify() {
    is_notified_ = true;
    timer_.cancel();
}

Task<void> Wakeup::wait(Delay delay) {
    // Even a wait that is already over suspends, so that a busy service cannot block the event loop.
    timer_.expires_after(is_notified_ ? Delay::zero() : delay);
    co_await timer_.async_wait(as_result);
    is_notified_ = false;
}

Services::Services(const Executor& executor, OnFailure on_failure)
    : on_failure_(std::move(on_failure)), tasks_(executor, [this](const std::exception_ptr& error) {
          on_failure_({"background task", error, true});  // supervise() could not start or could not report.
      }) {}

void Services::cancel_all() {
    is_cancelled_ = true;
    tasks_.cancel_all();
}

Task<void> Services::repeat(std::string_view name, Delay interval, std::function<Task<NextStep>()> step,
                            StepOptions options) {
    Wakeup own_wakeup(co_await asio::this_coro::executor);
    auto& wakeup = options.wakeup != nullptr ? *options.wakeup : own_wakeup;
    for (auto delay = options.first_delay; delay != no_more_steps && !is_cancelled_;) {
        co_await wakeup.wait(delay);
        delay = interval;
        try {
            const auto next = co_await step();
            if (next) delay = *next;
        } catch (...) {
            if (!is_cancelled_) on_failure_({name, std::current_exception(), false});
        }
    }
}

Task<void> Services::supervise(std::string_view name, Task<void> loop) {
    try {
        co_await std::move(loop);
    } catch (...) {
        if (!is_cancelled_) on_failure_({name, std::current_exception(), true});
    }
}

}  // namespace oncegate::async
