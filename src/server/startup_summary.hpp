#pragma once
// The messages that tell an operator what a starting process protects and where to reach it.

#include <cstdint>
#include <string>
#include <vector>

#include "config/config.hpp"

namespace oncegate::server {

/// Returns log messages that name the protected routes, the store, the memory budget and the console. `admin_port` is
/// the port that the admin listener has bound. The messages contain no credentials.
std::vector<std::string> startup_summary(const config::Config& config, std::uint16_t admin_port);

}  // namespace oncegate::server
