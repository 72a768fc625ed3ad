#pragma once
// The program's only sources of time. The simulation in tests/simulation links its own definitions of these functions.

#include <chrono>
#include <cstdint>

namespace oncegate::base {

/// The monotonic clock. Its time points are those of std::chrono::steady_clock. Thread-safe.
struct SteadyClock {
    using time_point = std::chrono::steady_clock::time_point;
    using duration = time_point::duration;
    using rep = duration::rep;

    static time_point now() noexcept;
    /// Returns the time with the resolution of the kernel tick (a few milliseconds). It is much cheaper than now(), is
    /// never ahead of it, and is precise enough for request timeouts. On a busy virtual machine, it can lag by several
    /// ticks, so it must not decide whether a lease or a record has expired.
    static time_point coarse_now() noexcept;
};

/// The wall clock, which can jump in both directions. Thread-safe.
struct SystemClock {
    static std::chrono::system_clock::time_point now() noexcept;
};

/// Returns the wall clock's time in milliseconds since the Unix epoch.
inline std::int64_t unix_time_ms() { return SystemClock::now().time_since_epoch() / std::chrono::milliseconds(1); }

}  // namespace oncegate::base
