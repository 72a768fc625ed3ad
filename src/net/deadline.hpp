#pragma once
// The deadline of a stream. Moving it only stores a point in time: one timer is armed when none is, lets itself be
// woken too early, and arms itself again for what is left. A read or write therefore never costs a timer.

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>

#include "async/task.hpp"
#include "net/stream.hpp"

namespace oncegate::net {

/// Cancels what `stream` has under way once it passes. Same thread rules as the stream.
class Deadline {
 public:
    /// `made_progress` is asked when it has passed: whether a write that waits has made progress since it was last
    /// asked or began to wait. The deadline is then extended instead, for both directions.
    Deadline(Stream& stream, const Executor& executor, std::function<bool()> made_progress);
    /// Safe while the timer's handler is queued: the handler then finds nothing to do.
    ~Deadline();
    Deadline(const Deadline&) = delete;
    Deadline& operator=(const Deadline&) = delete;

    void set(milliseconds limit);
    /// Sets it anew by the limit that it was set with.
    void extend();
    void clear();

    /// Whether it lies in the past; reads the clock.
    bool passed() const;

    /// How often operations were cancelled by it: tells a timeout from another cancellation.
    std::uint64_t expirations() const;

 private:
    struct State;
    std::shared_ptr<State> state_;  ///< shared with the timer's handler, which may come after the stream is gone
};

}  // namespace oncegate::net
