#include "store/postgres/client/stalled_connections.hpp"

namespace oncegate::store {

namespace {

/// The number of sessions stuck in timed-out queries at which a backend stops opening connections. It is more than one
/// because the cause may be a single locked row, in which case a new session can still serve other records.
constexpr std::size_t sessions_max = 4;

}  // namespace

void StalledConnections::add(PgConnection connection) {
    // Keep the connection only if the server is still running its query. Otherwise it is closed here, which also
    // prevents the remainder of a partly sent query from reaching the server late.
    if (connection.is_query_pending()) connections_.push_back(std::move(connection));
}

bool StalledConnections::full() {
    std::erase_if(connections_, [](PgConnection& connection) { return !connection.is_query_pending(); });
    return connections_.size() >= sessions_max;
}

}  // namespace oncegate::store
