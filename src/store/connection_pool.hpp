#pragma once
// Decides which database connection of a batcher runs the next work, and when one is opened or closed. This module
// starts no I/O and reads no clock.
//
// Many instances can share one server, so a pool normally has one connection. It has more only while many calls
// overlap, or while a call has recently waited too long behind the only one.

#include "store/call_queue.hpp"

namespace oncegate::store {

/// Not thread-safe. References to its slots stay valid.
class ConnectionPool {
 public:
    using MakeBackend = std::function<std::unique_ptr<Backend>()>;
    /// The backend knows whether it is connected. A busy slot that is not connected is connecting.
    struct Slot {
        std::unique_ptr<Backend> backend;
        BackendWork reported{};  ///< The counters that were last reported to the observer.
        bool is_busy = false;
        Instant idle_since{};
        Instant overdue_at = never;  ///< When the running calls have delayed another one for too long.
    };
    struct Run {
        Slot* slot;
    };
    /// No call waits for an additional connection, so a server that refuses it causes no error.
    struct Open {
        Slot* slot;
    };
    struct WaitUntil {
        Instant time;
    };

    ConnectionPool(std::size_t capacity, MakeBackend make_backend);

    /// Counts a call that was just queued. `bytes` is the estimated size of the data that it sends or reads.
    void record_call(std::size_t bytes, Instant now);
    /// Returns what to do if a batch may start at `batch_at`, and a command or retry at `background_at`. The slot of
    /// the result is busy until release(). If both are `never`, it closes the connections that are no longer needed.
    std::variant<Run, Open, WaitUntil> next_action(Instant batch_at, Instant background_at, Instant now);
    /// Reports that a batch, a command or a retry on `slot` has ended.
    void end_run(Slot& slot, Instant now);
    /// Makes `slot` idle.
    void release(Slot& slot, Instant now);
    /// Like release(), for the slot of an Open.
    void release_opened(Slot& slot, Instant now);
    /// Closes all connections that are not in use.
    void close_idle();
    /// Returns true if `slot` may run more work. During an outage, one backend fails all calls.
    bool is_usable(const Slot& slot) const;

    /// Returns the time from which another batch may overlap the running ones. `is_full` means that it has its maximum
    /// size.
    Instant next_batch_at(bool is_full) const;
    void start_batch(std::size_t operations, Instant now);
    void end_batch(std::size_t operations, const Slot& slot);
    /// Reports the duration of a batch that recorded a response. Unlike the latency of a connection, it includes the
    /// wait for the disk and for a synchronous standby.
    void record_commit(std::size_t operations, Instant::duration time);

    /// Returns true if another command or retry may start. One connection is reserved for operations.
    bool has_background_slot() const { return background_ < std::max<std::size_t>(capacity_ - 1, 1); }
    void start_background() { ++background_; }
    void end_background() { --background_; }

 private:
    /// The demand that the calls since `start` have caused. Each second of it justifies one additional connection.
    struct Demand {
        Instant start{};
        Instant::duration load{};
        Instant::duration commit_waits{};  ///< Justifies only the second connection.
    };

    std::size_t needed(Instant now);
    Instant next_growth_at(Instant now);
    Instant close_unneeded(Instant now);

    const std::size_t capacity_;
    const MakeBackend make_backend_;
    std::deque<Slot> slots_;
    bool uses_connections_;  ///< False if the backends are always connected, as on SQLite.
    Demand demand_;
    std::map<std::size_t, Instant> needed_until_;  ///< By number of connections.
    Instant next_connect_at_{};
    bool may_grow_ = true;          ///< A batch has ended normally since the last additional connection.
    bool has_open_failed_ = false;  ///< An additional connection has failed since the last run ended.
    int batches_ = 0;               ///< The running batches.
    std::size_t operations_ = 0;    ///< The running operations, without retries.
    std::size_t background_ = 0;    ///< The slots that are running a command or a retry.
    Instant last_batch_at_{};
    std::optional<Instant::duration> commit_time_;  ///< The shortest duration of a recent commit.
    std::chrono::microseconds latency_{};           ///< The lowest of the open connections when the last batch started.
};

}  // namespace oncegate::store
