#pragma once
// The I/O deadline of a stream. Postponing the deadline only stores a new time point. If the timer then fires too
// early, it is rearmed for the remaining time. Most reads and writes therefore need no timer operation.

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>

#include "async/task.hpp"
#include "net/stream.hpp"

namespace oncegate::net {

/// Cancels the pending operations of a stream on expiry. It must be used on the stream's thread.
class Deadline {
 public:
    /// Creates a deadline for `stream`. When the deadline expires, it calls `made_progress`, which must return whether
    /// the peer has accepted more data from a blocked write since the last check. If so, the timeout restarts and no
    /// read or write is cancelled.
    Deadline(Stream& stream, const Executor& executor, std::function<bool()> made_progress);
    /// It is safe to destroy the deadline while its timer handler is queued.
    ~Deadline();
    Deadline(const Deadline&) = delete;
    Deadline& operator=(const Deadline&) = delete;

    void set(milliseconds timeout);
    /// Restarts the deadline with the most recent timeout. Does nothing if no deadline is set.
    void extend();
    void clear();

    /// Returns true if the deadline has expired. The check uses a low-resolution clock, so it can lag slightly.
    bool expired() const;

    /// Returns how often the deadline has fired. The stream uses this to distinguish timeouts from other cancellations.
    std::uint64_t expirations() const;

 private:
    struct State;
    std::shared_ptr<State> state_;  ///< Shared with the timer handler, which can outlive the stream.
};

}  // namespace oncegate::net
