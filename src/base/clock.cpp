#include "base/clock.hpp"

#include <ctime>

namespace oncegate::base {

namespace {

std::chrono::nanoseconds read_clock(clockid_t clock) {
    timespec now{};
    clock_gettime(clock, &now);
    return std::chrono::seconds(now.tv_sec) + std::chrono::nanoseconds(now.tv_nsec);
}

}  // namespace

SteadyClock::time_point SteadyClock::now() noexcept { return time_point(read_clock(CLOCK_MONOTONIC)); }

SteadyClock::time_point SteadyClock::coarse_now() noexcept { return time_point(read_clock(CLOCK_MONOTONIC_COARSE)); }

std::chrono::system_clock::time_point SystemClock::now() noexcept {
    return std::chrono::system_clock::time_point(read_clock(CLOCK_REALTIME));
}

}  // namespace oncegate::base
