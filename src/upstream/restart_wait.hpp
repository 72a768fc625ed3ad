#pragma once
// Paces the connection attempts of a request whose upstream may be restarting.

#include "upstream/pool.hpp"

namespace oncegate::upstream {

/// Permits further connection attempts for a limited time, which starts with the first wait.
class RestartWait {
 public:
    /// A `limit` of zero permits none.
    explicit RestartWait(std::chrono::milliseconds limit) : limit_(limit) {}

    /// Waits before the next attempt. Returns false if the limit has passed.
    Task<bool> back_off();
    /// Like back_off(), but also returns false unless a restart explains why `pool` has failed with `error`.
    Task<bool> back_off_after(const Pool& pool, const AcquireError& error);

 private:
    std::chrono::milliseconds limit_;
    std::optional<std::chrono::steady_clock::time_point> start_;
};

}  // namespace oncegate::upstream
