#pragma once
// A monotonic clock with the resolution of the kernel tick (a few milliseconds). It is much cheaper to read than
// steady_clock and is precise enough for request timeouts.

#include <chrono>
#include <ctime>

namespace oncegate::async {

/// Returns the coarse time. The value is comparable with std::chrono::steady_clock::now() and is never ahead of it.
inline std::chrono::steady_clock::time_point coarse_now() {
    timespec now{};
    clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    return std::chrono::steady_clock::time_point(std::chrono::seconds(now.tv_sec) +
                                                 std::chrono::nanoseconds(now.tv_nsec));
}

}  // namespace oncegate::async
