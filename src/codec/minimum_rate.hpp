#pragma once
// Enforces a minimum transfer rate for a body by shortening its idle timeout.

#include <algorithm>
#include <chrono>
#include <cstdint>

namespace oncegate::codec {

/// Tracks how far a sender has fallen behind a minimum rate. Waiting for the sender increases the lag, and received
/// bytes reduce it. The lag is never negative, so a fast start does not permit a slow transfer later.
class MinimumRate {
 public:
    /// A rate of 0 disables the limit.
    explicit MinimumRate(std::uint64_t bytes_per_second) : rate_(bytes_per_second) {}

    /// Adds time that was spent waiting for the sender. Time in which the receiver did not read must not be added.
    void add_wait(std::chrono::nanoseconds time) { lag_ += time; }

    /// Returns the timeout of the next wait, which is `idle` minus the lag. `received` is the total body size so far.
    std::chrono::milliseconds next_timeout(std::chrono::milliseconds idle, std::uint64_t received) {
        if (rate_ == 0) return idle;
        const Seconds credit(static_cast<double>(received - received_) / static_cast<double>(rate_));
        received_ = received;
        // A wait can exceed `idle` while a response is being written, because each write restarts the timeout.
        lag_ = std::max(std::min<Seconds>(lag_, idle) - credit, Seconds(0));
        return idle - std::chrono::round<std::chrono::milliseconds>(lag_);
    }

 private:
    using Seconds = std::chrono::duration<double>;

    std::uint64_t rate_;
    std::uint64_t received_ = 0;
    Seconds lag_{0};
};

}  // namespace oncegate::codec
