#pragma once
// Loads a route's `authorize` and `jwt` blocks. Key files are opened but not parsed.

#include "config/config.hpp"
#include "config/policy/layer.hpp"

namespace oncegate::config {

/// Loads `authorize`. Adds an upstream for the service unless an existing upstream has it as its only server.
void load_authorize(const Node& node, std::vector<Upstream>& upstreams, Route& route, Diagnostics& errors);
void load_jwt(const Node& node, Route& route, Diagnostics& errors);

/// Reports conflicts between `authorize` or `jwt` and the route's policy. `node` is the route's mapping.
void check_auth(const Node& node, const Route& route, Diagnostics& errors);
/// Reports scope and fingerprint parts that the route cannot supply or that `authorize` replaces.
void check_scope_sources(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors);

}  // namespace oncegate::config
