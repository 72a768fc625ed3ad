#pragma once
// The PostgreSQL backend. It owns one connection, applies batches, reconnects when necessary, and fails fast while the
// database is down.

#include <atomic>
#include <boost/asio/any_io_executor.hpp>
#include <cstddef>
#include <memory>
#include <vector>

#include "store/backend.hpp"
#include "store/postgres/client/conninfo.hpp"
#include "store/postgres/commands.hpp"

namespace oncegate::store {

/// Each new connection resolves its host name again, because a failover may have changed the address.
inline constexpr milliseconds pg_dns_ttl{0};

/// The state that all backends of one database share across threads.
struct PgSetup {
    PgSetup(const std::string& url, std::string schema_name, milliseconds limit)
        : address(url), schema(std::move(schema_name)), timeout(limit) {}

    ConnectionInfo address;
    const std::string schema;
    const milliseconds timeout;
    Maintenance maintenance;
    std::atomic<bool> is_distributed = false;  ///< set by the first connection to a Citus cluster
    /// The index in address.servers() that all backends try first. It is shared so that a backend that was idle during
    /// a failover does not return to the old primary.
    std::atomic<std::size_t> server = 0;
};

std::unique_ptr<Backend> make_pg_backend(Executor executor, std::shared_ptr<PgSetup> setup);

}  // namespace oncegate::store
