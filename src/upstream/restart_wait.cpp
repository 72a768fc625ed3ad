#include "upstream/restart_wait.hpp"

#include <algorithm>

#include "base/clock.hpp"

namespace oncegate::upstream {

Task<bool> RestartWait::back_off() {
    using namespace std::chrono_literals;
    const auto now = base::SteadyClock::now();
    if (!start_) start_ = now;
    const auto elapsed = now - *start_;
    if (elapsed >= limit_) co_return false;
    const auto executor = co_await asio::this_coro::executor;
    Timer timer(executor, std::clamp<std::chrono::nanoseconds>(elapsed, 2ms, 100ms));
    co_await timer.async_wait(use_task);
    co_return true;
}

Task<bool> RestartWait::back_off_after(const Pool& pool, const AcquireError& error) {
    // During a long outage, fail immediately. Waiting requests would use up the limits that all routes share.
    if (!error.may_be_restart() || pool.is_unreachable(limit_)) co_return false;
    co_return co_await back_off();
}

}  // namespace oncegate::upstream
