#pragma once
// Searches the store for orphaned keys: unexpired records that a retry cannot find under a changed configuration.

#include <set>
#include <string>

#include "config/config.hpp"
#include "store/store.hpp"
#include "telemetry/logger.hpp"

namespace oncegate::server {

/// Returns an error if replacing `previous` with `next` would orphan keys, or if the store cannot rule that out within
/// a few seconds. Queries the store only if record IDs change. The arguments must outlive the task.
Task<Result<void, Error>> check_orphaned_keys(store::Store& store, const config::Config& previous,
                                              const config::Config& next);

/// Waits until the store is available and scans the newest 100,000 records. Logs one warning for each route ID that has
/// unexpired records and is not in `known_routes`.
Task<void> warn_about_orphaned_keys(store::Store& store, std::set<std::string> known_routes, telemetry::Logger& log);

}  // namespace oncegate::server
