#pragma once
// Finds settings that are valid but ineffective, or unsafe in most deployments. `oncegate check` prints them,
// and the server logs them at startup and on reload.

#include <string>
#include <vector>

#include "config/config.hpp"

namespace oncegate::routing {

/// Returns one message for each finding. Reads the file system to check the directories of unix sockets.
std::vector<std::string> warnings(const config::Config& config);

/// Like warnings(), but omits the comparison of all pairs of routes if it could delay a start or a reload by seconds.
std::vector<std::string> startup_warnings(const config::Config& config);

}  // namespace oncegate::routing
