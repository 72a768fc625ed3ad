#pragma once
// The PostgreSQL backend. It owns one connection, applies batches, reconnects when necessary, and fails fast while the
// database is down.

#include <atomic>
#include <boost/asio/any_io_executor.hpp>
#include <cstddef>
#include <map>
#include <memory>
#include <mutex>
#include <vector>

#include "base/clock.hpp"
#include "store/backend.hpp"
#include "store/citus/placement.hpp"
#include "store/postgres/client/conninfo.hpp"
#include "store/postgres/commands.hpp"

namespace oncegate::store {

/// Each new connection resolves its host name again, because a failover may have changed the address.
inline constexpr milliseconds pg_dns_ttl{0};

/// The state that all backends of one database share across threads.
struct PgSetup {
    explicit PgSetup(const DatabaseOptions& options)
        : address(options.url), schema(options.schema), timeout(options.timeout) {}

    ConnectionInfo address;
    const std::string schema;
    const milliseconds timeout;
    SharedPlacement placement;
    /// The index in address.servers() that all backends try first. It is shared so that a backend that was idle during
    /// a failover does not return to the old primary.
    std::atomic<std::size_t> server = 0;
    std::atomic<bool> is_server_primary = false;  ///< `server` has accepted a connection since it was selected.
    std::atomic<bool> has_slot_refusal = false;   ///< See Database::take_slot_refusal().
    /// When a backend sent the latest write that has committed. The pools for administration and maintenance rarely
    /// commit, so they use this time to close their timed-out connections. It does not apply to the nodes of Citus.
    std::atomic<base::SteadyClock::time_point> committed_at{};

    /// Returns the state of a partition's periodic commands. A single server uses partition 0.
    Maintenance& maintenance(std::size_t partition) {
        const std::lock_guard lock(maintenance_mutex_);
        return maintenance_[partition];
    }

 private:
    std::mutex maintenance_mutex_;
    std::map<std::size_t, Maintenance> maintenance_;
};

/// Creates a backend for the server in the store URL, or for the partitions of `node` if that is not null.
std::unique_ptr<Backend> make_pg_backend(Executor executor, std::shared_ptr<PgSetup> setup,
                                         std::shared_ptr<Node> node = nullptr,
                                         NodeAccess access = NodeAccess::through_coordinator);

}  // namespace oncegate::store
