#pragma once
// Finds routes that protect the same operation differently because of `match.headers` or `rewrite`. Only the operator
// knows whether that is intended, so `oncegate check` reports them and the proxy does not reject their requests.

#include <string>
#include <vector>

#include "config/config.hpp"

namespace oncegate::config {

/// Returns one warning for each pair of routes in which one route bypasses the other's policy, authorization or
/// signature. Each warning contains an example request.
std::vector<std::string> find_overlaps(const Config& config);

}  // namespace oncegate::config
