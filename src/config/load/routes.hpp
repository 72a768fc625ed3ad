#pragma once
// Loads the `routes` section and resolves its references to upstreams and policies.

#include "config/config.hpp"
#include "config/policy/layer.hpp"

namespace oncegate::config {

struct RouteContext {
    std::vector<Upstream>& upstreams;  ///< Loading a route can append an upstream for its `authorize.url`.
    const NamedPolicies& policies;
    /// Whether `scope` may contain `client_cert`. True if a listener requests client certificates, or if errors in the
    /// `server` section make that impossible to determine.
    bool allow_client_cert;
    const Limits& limits;
};

void load_routes(const Node& node, const RouteContext& context, std::vector<Route>& routes, Diagnostics& errors);

}  // namespace oncegate::config
