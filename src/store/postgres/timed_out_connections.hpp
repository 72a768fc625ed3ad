#pragma once
// Limits the number of server sessions that are stuck in a timed-out query. Closing a connection does not end a session
// that waits for the disk or a standby, so the backends of a pool keep such connections until the server replies.
//
// A timeout does not show whether the server has stalled or the connection is dead. After two timeouts, a new
// connection therefore asks the server about those sessions first, and is closed again if they are still running.

#include <cstdint>
#include <vector>

#include "base/clock.hpp"
#include "store/postgres/client/connection.hpp"

namespace oncegate::store {

/// The timed-out connections of one pool. Not thread-safe.
class TimedOutConnections {
 public:
    using TimePoint = base::SteadyClock::time_point;
    /// With this many stalled sessions, the pool sends no further calls.
    static constexpr std::size_t max_stalled = 2;

    /// Allows one more timed-out connection, because all connections of the pool can die together.
    void add_backend() { ++limit_; }
    /// Takes ownership of a connection whose query, which was sent at `sent_at`, has timed out.
    void add(PgConnection connection, TimePoint sent_at, TimePoint now);
    /// Closes the connections that have received a reply or were disconnected. TCP keepalive detects dead servers.
    void close_finished();

    void record_connect(TimePoint now) { connected_at_ = now; }
    /// Reports that a write that was sent at `sent_at` has committed, so earlier queries do not indicate a stall.
    void record_commit(TimePoint sent_at) { committed_at_ = std::max(committed_at_, sent_at); }
    /// Reports that the server is still running the sessions of maybe_stalled().
    void record_stall(TimePoint now);

    /// Returns the process IDs of the sessions after whose queries no write has committed.
    std::vector<std::int64_t> maybe_stalled() const;
    /// Returns true if the pool may open a connection.
    bool allows_connect(TimePoint now) const;

 private:
    struct Entry {
        PgConnection connection;
        TimePoint sent_at;
    };

    std::vector<Entry> entries_;
    std::size_t limit_ = 2;  ///< This is more than one, because a new session may reach another server.
    TimePoint connected_at_{};
    TimePoint committed_at_{};
    TimePoint next_check_at_{};
};

}  // namespace oncegate::store
