#pragma once
// One io_context's connection to PostgreSQL: applies batches, reconnects when it must, and fails fast while the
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

/// What every backend of one database shares, on whatever thread.
struct PgSetup {
    PgSetup(const std::string& url, SchemaOptions naming, milliseconds limit)
        : address(url), timeout(limit), views(std::move(naming)) {}

    ConnectionInfo address;
    const milliseconds timeout;
    StatementCache views;
    Maintenance maintenance;
    /// The place in address.servers() that served last, whoever was there: all connections begin with it. One that has
    /// slept through a promotion must not go back to the old primary.
    std::atomic<std::size_t> server = 0;
};

std::unique_ptr<Backend> make_pg_backend(std::shared_ptr<PgSetup> setup);

}  // namespace oncegate::store
