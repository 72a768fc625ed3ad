#pragma once
// The PostgreSQL implementation of store/command.hpp, except Probe, which the backend runs itself.

#include "async/task.hpp"
#include "store/postgres/maintenance.hpp"
#include "store/postgres/query_runner.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// Runs `command` as one statement or a short sequence of statements. The arguments must outlive the task.
Task<CallResult> run_command(QueryRunner& database, Maintenance& maintenance, const Call& command);

}  // namespace oncegate::store
