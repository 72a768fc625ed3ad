#pragma once
// Finds routes that protect the same operation differently because of their headers, host, rewritten prefix, spelling,
// order or methods. `oncegate check` reports them, because the proxy either rejects requests that the operator may
// expect to work or cannot know whether the difference is intended.

#include <string>
#include <vector>

#include "config/config.hpp"

namespace oncegate::config {

/// Returns one warning for each pair of routes in which one route bypasses the other's policy, authorization or
/// signature. Each warning contains an example request.
std::vector<std::string> find_overlaps(const Config& config);

}  // namespace oncegate::config
