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
    bool scope_has_route = false;   ///< If false, the route also finds records that other routes wrote.
    bool scope_has_path = false;    ///< If true, record IDs also depend on `match`.
    bool keeps_tombstones = false;  ///< Tombstones prevent an execution (`after_ttl: reject`).

    bool protects_keys() const { return mode == core::Mode::enforce; }
};

/// Returns one entry for each route of `config`, in the same order.
std::vector<RouteIdentity> route_identities(const Config& config);

/// Returns the stored form of `route`, which is JSON. Equal settings have equal text.
std::string encode_identity(const RouteIdentity& route);
/// Reads the stored form of a route that protects keys. If `text` is unreadable, the result has the ID `id`, matches
/// all requests and differs from every route.
RouteIdentity decode_identity(std::string_view id, std::string_view text);

/// Returns the name of a setting that prevents `next` from finding the records that `previous` wrote, or an empty
/// string if there is none. Both routes must have a policy and belong to one configuration. The `match` blocks are not
/// compared.
std::string identity_difference(const Route& previous, const Route& next);

struct IdentityChange {
    std::string reason;            ///< An explanation for the operator, with the setting and an example request.
    std::set<std::size_t> routes;  ///< The indexes of the new routes that receive the affected requests.
    /// Identifies the change. It is not affected by unrelated routes or by settings that keep the records usable.
    std::string description;
};

/// Returns how `next` separates retries from the records that `stored` wrote, or nullopt if it does not. A route that
/// is not in `mode: enforce` is never a cause. If the ID of `stored` is not in `next`, the route counts as renamed if
/// some of its requests go to a route with a policy, or to a route within its old `match`. Otherwise it was removed or
/// belongs to another service, and the result is nullopt.
std::optional<IdentityChange> find_identity_change(const RouteIdentity& stored, const std::vector<RouteIdentity>& next);

}  // namespace oncegate::config
