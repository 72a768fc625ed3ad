#pragma once
// The defaults and checks for the key source `content`.

#include "config/config.hpp"
#include "config/policy/layer.hpp"

namespace oncegate::config {

/// Makes the key optional and selects the route's path, unless the policy sets them.
void apply_content_defaults(const Route& route, ResolvedPolicy& resolved);

/// Reports the settings with which `content` could drop a different request or execute one twice.
void check_content_source(const Route& route, const ResolvedPolicy& resolved, Diagnostics& errors);

}  // namespace oncegate::config
