#pragma once
// The PostgreSQL implementation of store/command.hpp. Each command is one statement or a short sequence of statements
// and runs outside of batches.

#include <memory>

#include "async/task.hpp"
#include "store/command.hpp"
#include "store/postgres/maintenance.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// Runs `command` with the statements of `snapshot`, the latest partition snapshot known to this process.
Task<StoreResult<CommandResult>> run_command(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> snapshot,
                                             Command command);

}  // namespace oncegate::store
