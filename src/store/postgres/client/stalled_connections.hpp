#pragma once
// Limits the number of server sessions that are stuck in a timed-out query. Closing a connection does not end a session
// that is waiting for a lock or a standby. The backend therefore tracks these connections and stops opening new ones
// when there are too many.

#include <vector>

#include "store/postgres/client/connection.hpp"

namespace oncegate::store {

/// The stalled connections of one backend. Not thread-safe.
class StalledConnections {
 public:
    /// Takes ownership of a connection whose query timed out.
    void add(PgConnection connection);

    /// Returns whether the limit is reached. First closes the connections that have received a reply or were
    /// disconnected. TCP keepalive detects dead servers.
    bool full();

 private:
    std::vector<PgConnection> connections_;
};

}  // namespace oncegate::store
