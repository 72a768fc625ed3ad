#pragma once
// Connections that were given up because the server did not answer in time. Closing one does not end its session, which
// goes on waiting there for a lock or for a standby; so they are kept, and a backend that has several does not open
// more.

#include <vector>

#include "store/postgres/client/connection.hpp"

namespace oncegate::store {

/// Of one backend, on its thread.
class StalledConnections {
 public:
    /// Takes one whose time has passed.
    void add(PgConnection connection);

    /// Lets go of those that were answered or cut off meanwhile (a peer that is gone is found by the keep-alive of
    /// TCP), and says whether so many are left that no other may be opened.
    bool full();

 private:
    std::vector<PgConnection> connections_;
};

}  // namespace oncegate::store
