#pragma once
// Loads a route's `authorize` and `jwt` blocks. The loader checks that JWT key files are readable but does not parse
// them.

#include "config/config.hpp"
#include "config/policy/layer.hpp"

namespace oncegate::config {

/// Loads a route's `authorize` block. Adds an entry to `upstreams` for the authorization service, unless that service
/// is already the only server of an existing upstream.
void load_authorize(const Node& node, std::vector<Upstream>& upstreams, Route& route, Diagnostics& errors);
void load_jwt(const Node& node, Route& route, Diagnostics& errors);

/// Reports conflicts between `authorize` or `jwt` and the route's policy. `node` is the route's mapping.
void check_auth(const Node& node, const Route& route, Diagnostics& errors);
/// Reports `scope` entries whose source is not configured on the route, such as `jwt:CLAIM` without a `jwt` block. Also
/// reports headers in the scope or fingerprint that `authorize.forward` overwrites.
void check_scope_sources(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors);

}  // namespace oncegate::config
