#pragma once
// Finds settings that are valid but unsafe in most deployments. `oncegate check` reports them.

#include <string>
#include <vector>

#include "config/config.hpp"

namespace oncegate::config {

/// Returns one message for each finding, in route order.
std::vector<std::string> warnings(const Config& config);

}  // namespace oncegate::config
