#pragma once
// The PostgreSQL implementation of store/command.hpp, except Probe, which the backend runs itself.

#include "async/task.hpp"
#include "store/command.hpp"
#include "store/postgres/maintenance.hpp"
#include "store/postgres/query_runner.hpp"

namespace oncegate::store {

/// Runs `command` as one statement or a short sequence of statements.
Task<StoreResult<CommandResult>> run_command(QueryRunner& database, Maintenance& maintenance, Command command);

}  // namespace oncegate::store
