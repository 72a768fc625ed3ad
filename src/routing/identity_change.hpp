#pragma once
// Finds the changes after which a retry no longer finds the record that one stored route wrote.

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "routing/record_identity.hpp"

namespace oncegate::routing {

/// How a configuration separates retries from the records of a stored route. Each text has an example request, and is
/// empty if there is no such change.
struct IdentityChange {
    std::string refusal;            ///< The route ID, the scope, or the source or normalization of keys differs.
    std::set<std::size_t> routes;   ///< The indexes of the new routes to which `refusal` applies.
    bool keeps_other_keys = false;  ///< The stored route also has requests that still find their records.
    std::set<std::string> removed_sources;  ///< The stored entries of `key.from` that one of `routes` lacks.
    /// The entry of `store.abandon_keys` for `refusal`. It depends neither on the database nor on unrelated settings.
    std::string acknowledgment;
    std::string warning;     ///< The route has lost some of its requests or its last key sources.
    std::string suspension;  ///< Some of its requests use a route with `mode: observe` or `mode: off`.
    std::string removal;     ///< The ID is no longer configured, and none of its requests has a policy.
    /// The ID is no longer configured, and other routes find the records of all its requests, as after a rename.
    bool is_superseded = false;
    /// The RouteIdentity::access_rules that are missing from a new route that still finds the records.
    std::set<std::string> lost_access_rules;
};

/// Returns the conditions of the additional requests that select_route() can give to a route with `match`: `/pay/` for
/// `/pay`, and the reverse. Returns nullopt for an exact path, a prefix and `/`.
std::optional<http::RouteMatch> slash_variant(http::RouteMatch match);

/// Routes the requests of `stored` through `next`. A route that is not in `mode: enforce` is never a cause. If the ID
/// of `stored` is not in `next` and no policy takes its requests, it was removed or belongs to another service.
IdentityChange find_identity_change(const RouteIdentity& stored, const IndexedRoutes& next);

/// A stored route that has unexpired records, and the change that would separate retries from them.
struct RouteConflict {
    RouteIdentity stored;
    IdentityChange change;

    /// Returns true if the request, which now uses the route at `index`, may have a record on the stored route.
    bool affects(std::size_t index, const http::RequestHead& head) const;
    /// Returns true if a request without a key may have had one on the stored route.
    bool may_have_previous_key(const http::RequestHead& head) const;
};

}  // namespace oncegate::routing
