#pragma once
// Carries out errands (store/errand.hpp): each is one statement, or a few whose order is the point. Nothing here is on
// the data path.

#include <memory>

#include "async/task.hpp"
#include "store/command.hpp"
#include "store/postgres/maintenance.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// `view`: the generations as this process knows them; they are looked up anew where that matters.
Task<StoreResult<CommandResult>> run_errand(PgAsking& database, std::shared_ptr<const PgView> view, Command errand);

}  // namespace oncegate::store
