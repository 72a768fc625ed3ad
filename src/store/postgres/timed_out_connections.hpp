#pragma once
// Limits the number of server sessions that are stuck in a timed-out query. Closing a connection does not end a session
// that waits for the disk or a standby, so the backends of a pool keep such connections until the server replies.
//
// A timeout does not show whether the server has stalled or the connection is dead, and a TCP relay can keep a dead
// connection open indefinitely. Each new connection therefore checks those sessions on the server first. A connection
// whose session is not running is closed. If the check is not possible, as behind a pooler, the connection is closed
// after a later commit.

#include <cstdint>
#include <optional>
#include <vector>

#include "base/clock.hpp"
#include "store/postgres/client/connection.hpp"

namespace oncegate::store {

/// The timed-out connections of one pool. Not thread-safe.
class TimedOutConnections {
 public:
    using TimePoint = base::SteadyClock::time_point;
    using ProcessIds = std::vector<std::int64_t>;

    /// Allows one more timed-out connection, because all connections of the pool can die together.
    void add_backend() { ++limit_; }
    /// Takes ownership of a connection whose query, which was sent at `sent_at`, has timed out.
    void add(PgConnection connection, TimePoint sent_at, TimePoint now);
    /// Closes the connections that have received a reply or were disconnected, and those whose session cannot be
    /// checked and whose query was sent before a write that has committed.
    void close_finished();

    /// Reports that a write that was sent at `sent_at` has committed, so earlier queries do not indicate a stall.
    void record_commit(TimePoint sent_at) { committed_at_ = std::max(committed_at_, sent_at); }
    /// Returns whether a query has timed out, and no later write has committed.
    bool has_recent_timeout() const { return count_recent(std::nullopt) > 0; }

    /// Returns true if the pool may open a connection. The caller must then pass it to start_check().
    bool allows_connect(TimePoint now) const;
    /// Returns the process IDs that the caller must check on the new `connection` and pass to finish_check().
    ProcessIds start_check(const PgConnection& connection, TimePoint now);
    /// Reports which of the sessions `checked` are `running`, or nullopt if the query failed.
    void finish_check(const ProcessIds& checked, const std::optional<ProcessIds>& running);
    /// Returns true if the pool must send no calls, and must therefore close the new connection.
    bool is_stalled() const;
    /// Delays the next check after is_stalled() has returned true.
    void record_stall(TimePoint now);
    /// Returns the reason why the pool sends no calls.
    StoreError stall_error() const;

 private:
    /// The result of the last check of a session.
    enum class Session : std::uint8_t {
        unchecked,
        running,
        unknown,
        /// The check reached another server, as after a failover. Each server has its own limit, so the session counts
        /// again only if a later connection reaches its server.
        on_other_server,
    };
    struct Entry {
        PgConnection connection;
        TimePoint sent_at;
        Session session;
    };

    bool is_full() const;
    /// Counts the queries after which no write has committed. If `session` is set, it counts only those in that state.
    std::size_t count_recent(std::optional<Session> session) const;

    std::vector<Entry> entries_;
    std::size_t limit_ = 2;  ///< This is more than one, because the first connection may only be dead.
    TimePoint connected_at_{};
    TimePoint committed_at_{};
    TimePoint next_check_at_{};
};

}  // namespace oncegate::store
