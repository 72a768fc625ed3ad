#include "store/postgres/client/stalled_connections.hpp"

namespace oncegate::store {

namespace {

/// Several stalled sessions are allowed, because the cause may be one locked row rather than the whole server.
constexpr std::size_t sessions_max = 4;

}  // namespace

void StalledConnections::add(PgConnection connection) {
    // A connection with unsent data is closed instead. That ends its session and prevents the rest from arriving late.
    if (connection.is_query_pending()) connections_.push_back(std::move(connection));
}

bool StalledConnections::full() {
    std::erase_if(connections_, [](PgConnection& connection) { return !connection.is_query_pending(); });
    return connections_.size() >= sessions_max;
}

}  // namespace oncegate::store
