#include "store/postgres/client/stalled_connections.hpp"

namespace oncegate::store {

namespace {

/// More than one, for what hangs may be a single row and not the server.
constexpr std::size_t sessions_max = 4;

}  // namespace

void StalledConnections::add(PgConnection connection) {
    // One that could not send all is closed at once: its session ends by that, and must not get the rest later.
    if (connection.still_waits()) connections_.push_back(std::move(connection));
}

bool StalledConnections::full() {
    std::erase_if(connections_, [](PgConnection& connection) { return !connection.still_waits(); });
    return connections_.size() >= sessions_max;
}

}  // namespace oncegate::store
