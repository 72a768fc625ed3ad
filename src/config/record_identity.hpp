#pragma once
// Describes how a route derives record IDs, and finds the changes after which a retry no longer finds the record of its
// original request. Startup and reload use the same comparison.

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "config/config.hpp"

namespace oncegate::config {

/// The settings that decide which record a request on one route finds. They contain no secret, and the values in
/// `match.headers` are hashed.
struct RouteIdentity {
    std::string id;
    http::RouteMatch match;
    std::vector<http::RouteMatch> earlier;  ///< The earlier routes that take some of the requests in `match`.
    std::optional<core::Mode> mode;         ///< Absent if the route has no policy.
    std::vector<std::string> methods;       ///< The methods to which the policy applies.
    std::vector<std::string> key_sources;   ///< The alternatives of `key.from`.
    /// The other settings on which record IDs depend, by name. A later route must have the same value for each.
    std::map<std::string, std::string> settings;
    /// The settings that keep other callers from the records without affecting their IDs, such as "signature".
    std::set<std::string> access_rules;
    bool scope_has_route = false;   ///< If false, the route also finds records that other routes wrote.
    bool scope_has_path = false;    ///< If true, record IDs also depend on `match`.
    bool keeps_tombstones = false;  ///< Tombstones prevent an execution (`after_ttl: reject`).
    bool has_completer = false;     ///< The route stores requests with `delivery: sync`. Not part of the stored form.
};

/// Returns one entry for each route of `config`, in the same order.
std::vector<RouteIdentity> route_identities(const Config& config);

/// Returns the stored form of the routes in `mode: enforce`, by route ID. It is a JSON array, because several routes
/// can share an ID. Equal settings have equal text.
std::map<std::string, std::string> encode_identities(const std::vector<RouteIdentity>& routes);
/// Reads the stored form of the routes with `id`. If `text` is unreadable, the result is a route that matches all
/// requests and differs from every route.
std::vector<RouteIdentity> decode_identities(std::string_view id, std::string_view text);

/// Returns the name of a setting that prevents `next` from finding the records that `previous` wrote, or an empty
/// string if there is none. Both routes must have a policy and belong to one configuration. The `match` blocks are not
/// compared.
std::string identity_difference(const Route& previous, const Route& next);

/// How a configuration separates retries from the records of a stored route. Each text has an example request, and is
/// empty if there is no such change.
struct IdentityChange {
    std::string refusal;            ///< The route ID, the scope or the normalization of keys differs.
    std::set<std::size_t> routes;   ///< The indexes of the new routes to which `refusal` applies.
    bool keeps_other_keys = false;  ///< The stored route also has requests that still find their records.
    /// The entry of `store.abandon_keys` for `refusal`. It depends neither on the database nor on unrelated settings.
    std::string acknowledgment;
    std::string warning;        ///< The route has lost some of its requests or a key source.
    bool is_suspended = false;  ///< Some of its requests use a route with `mode: observe` or `mode: off`.
    /// The ID is no longer configured, and other routes find the records of all its requests, as after a rename.
    bool is_superseded = false;
    /// The RouteIdentity::access_rules that are missing from a new route that still finds the records.
    std::set<std::string> lost_access_rules;
};

/// Routes the requests of `stored` through `next`. A route that is not in `mode: enforce` is never a cause. If the ID
/// of `stored` is not in `next` and no policy takes its requests, it was removed or belongs to another service.
IdentityChange find_identity_change(const RouteIdentity& stored, const std::vector<RouteIdentity>& next);

/// A stored route that has unexpired records, and the change that would separate retries from them.
struct RouteConflict {
    RouteIdentity stored;
    IdentityChange change;

    /// Returns true if the request, which now uses the route at `index`, may have a record on the stored route.
    bool affects(std::size_t index, const http::RequestHead& head) const;
};

/// Returns the routes to store while the requests of `conflicts` are refused. These requests remain with their stored
/// routes, so that a restart finds the same conflicts and a rollback finds none. `compatible` has the stored routes
/// for which `next` causes no refusal.
std::vector<RouteIdentity> identities_to_store(std::vector<RouteIdentity> next,
                                               const std::vector<RouteConflict>& conflicts,
                                               const std::vector<RouteIdentity>& compatible);

}  // namespace oncegate::config
