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
#include "store/postgres/maintenance.hpp"
#include "store/postgres/sql/statement_cache.hpp"

namespace oncegate::store {

/// The state that all backends of one database share across threads.
struct PgSetup {
    PgSetup(const std::string& url, SchemaOptions schema_options, milliseconds limit)
        : address(url), timeout(limit), statement_cache(std::move(schema_options)) {}

    ConnectionInfo address;
    const milliseconds timeout;
    StatementCache statement_cache;
    Maintenance maintenance;
    /// The index in address.servers() that all backends try first. It is shared so that a backend that was idle during
    /// a failover does not return to the old primary.
    std::atomic<std::size_t> server = 0;
};

std::unique_ptr<Backend> make_pg_backend(std::shared_ptr<PgSetup> setup);

}  // namespace oncegate::store
