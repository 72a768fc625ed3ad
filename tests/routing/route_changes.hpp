#pragma once
// Builds configurations and stored rows for the tests of route changes.

#include <map>
#include <string>
#include <vector>

#include "config/support.hpp"
#include "routing/change_plan.hpp"
#include "routing/stored_routes.hpp"

namespace route_changes {

using Routes = std::vector<std::string>;
using Rows = std::map<std::string, std::string>;

/// Returns a route with a policy. The arguments and the result are flow-style YAML without the braces.
inline std::string keyed(const std::string& policy = "scope: [route]", const std::string& route = "name: pay",
                         const std::string& match = "path: /pay/**") {
    return route + ", match: { " + match + " }, idempotency: { " + policy + " }";
}

/// Loads a configuration with `routes`. `server` is appended to the settings of the server.
inline oncegate::config::Config configured(const Routes& routes, const std::string& server = "") {
    auto yaml = "server: { listeners: [{ bind: ':8080' }]" + server +
                " }\nupstreams: { app: { servers: ['http://app'] } }\nroutes:\n";
    for (const auto& route : routes) yaml += "- { upstream: app, " + route + " }\n";
    return config_test::load_valid(yaml);
}

/// Returns the rows that `routes` write to an empty store.
inline Rows rows_of(const Routes& routes) {
    return oncegate::routing::encode_identities(oncegate::routing::route_identities(configured(routes)));
}

inline oncegate::routing::ChangePlan plan_for(const Rows& rows, const oncegate::config::Config& next) {
    std::vector<oncegate::routing::RouteRow> stored;
    for (const auto& [id, text] : rows) stored.emplace_back(id, text);
    return oncegate::routing::plan_change(std::move(stored), next);
}

/// Returns the verdict for a store in which every search finds a record.
inline oncegate::routing::RouteVerdict verdict_with_records(const Rows& rows, const Routes& next) {
    const auto plan = plan_for(rows, configured(next));
    return decide_change(plan, std::vector(plan.searches.size(), oncegate::routing::SearchResult::found));
}

}  // namespace route_changes
