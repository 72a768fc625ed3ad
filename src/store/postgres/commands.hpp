#pragma once
// Carries out commands (store/command.hpp): each is one statement, or a few whose order is the point. Nothing here is
// on the data path.

#include <memory>

#include "async/task.hpp"
#include "store/command.hpp"
#include "store/postgres/maintenance.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// `view`: the generations as this process knows them; they are looked up anew where that matters.
Task<StoreResult<CommandResult>> run_command(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> view,
                                             Command command);

}  // namespace oncegate::store
