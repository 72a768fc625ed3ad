#pragma once
// Loads the `routes` section and resolves its references to upstreams and policies.

#include "config/config.hpp"
#include "config/policy/layer.hpp"

namespace oncegate::config {

struct RouteContext {
    std::vector<Upstream>& upstreams;  ///< An `authorize` URL can add an upstream.
    const NamedPolicies& policies;
    bool allow_client_cert;  ///< False if it is known that no listener requests client certificates.
};

void load_routes(const Node& node, const RouteContext& context, std::vector<Route>& routes, Diagnostics& errors);

}  // namespace oncegate::config
