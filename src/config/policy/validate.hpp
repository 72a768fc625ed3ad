#pragma once
// Reports policy values that are valid individually but conflict with each other.

#include "config/policy/layer.hpp"

namespace oncegate::config {

void check_combinations(const ResolvedPolicy& resolved, Diagnostics& errors);

}  // namespace oncegate::config
