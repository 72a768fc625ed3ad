#pragma once
// Compares the paths and servers of two routes. The results depend only on the configuration.

#include <optional>
#include <string>
#include <string_view>

#include "config/config.hpp"

namespace oncegate::routing {

using config::Config;
using config::Route;

/// Returns the route's `match.path`, or `/**` if it has none.
const http::PathPattern& path_pattern(const Route& route);

/// Returns true if the route's pattern ends with `/**`.
bool is_subtree(const Route& route);

/// Returns true if the route has `receipts` and treats the variants of its path as other resources.
bool has_exact_receipts(const Route& route);

/// Returns the path that a client sends on `route` to reach `upstream_path`, or nullopt if there is none. Like
/// PathPattern::respell(), it ignores case and accepts a suffix.
/// With `rewrite: { prefix: /api, to: /v1 }`, the client sends `/api/pay` to reach `/v1/pay`.
std::optional<std::string> client_path(const Route& route, std::string_view upstream_path);

/// Returns true if the upstreams of both routes have a server in common. All loopback addresses count as one host.
bool share_a_server(const Config& config, const Route& a, const Route& b);

/// Returns true if every path of `other` reaches the upstream as a path that `route` also forwards.
bool covers_paths(const Route& route, const Route& other);

/// Returns true if the operator has placed `other` before `route` to exempt a part of it, such as `/public/**` before
/// `/**`. Both routes must belong to the same configuration.
bool is_exception(const Route& route, const Route& other);

/// Returns true if the pattern of `other` is a variant of the pattern of `route`, such as `/files.upload` of `/files`.
/// The operator has then declared that the paths have separate handlers.
bool spells_out_variant(const Route& route, const Route& other);

/// Returns true if the proxy may send a GET through `route` for a request on `origin`. Both must have the same
/// upstream, and `route` must not require a signature that the client has not given.
inline bool accepts_subrequest(const Route& route, const Route& origin) {
    return route.upstream == origin.upstream && (!route.signature || &route == &origin);
}

/// Returns true if both routes change a GET of `target` in the same way. An outcome probe needs the changes of `origin`
/// to find the operation, and those of `route` so that it reaches no more than a client's GET.
bool has_edits_of(const Route& route, const Route& origin, const std::string& target);

}  // namespace oncegate::routing
