#pragma once
// Selects the route of a request. The server, the admin API and `oncegate explain` share this code.

#include <optional>
#include <string>
#include <vector>

#include "core/record/scope.hpp"
#include "routing/bypass.hpp"
#include "routing/router.hpp"

namespace oncegate::routing {

struct Selection {
    Result<std::size_t, http::RouteTable::Miss> route;
    std::optional<Bypass> bypass = std::nullopt;  ///< The result of find_bypass(), if there is a route.
};

/// Finds the route of a request and calls find_bypass(). A request that would be rejected uses the route with a policy
/// that matches it with or without a trailing slash, if that skips no protection. Many frameworks redirect between
/// these two paths. If the request is ambiguous only because of a route that adds receipts to an exact path, it uses
/// the route without receipts. No other request is moved to another route.
Selection select_route(const Router& router, const http::RequestHead& head, RequestDetails details = {},
                       bool* needs_form = nullptr);

/// Returns `scope` with the `path` and `method` values that all variants of the request share, or nullopt if it already
/// has those values. `scope` must be the result of core::read_scope() for the route's policy.
std::optional<std::vector<core::ScopeValue>> canonical_scope(const Route& route, const http::RequestHead& head,
                                                             const std::vector<core::ScopeValue>& scope);

using AnnouncedFilter = bool (*)(const Route& route, const http::RequestHead& request);

/// If `head` is a CORS preflight, returns the route of the request that it announces, provided that `accepts` is true.
std::optional<std::size_t> announced_route(const Router& router, const http::RequestHead& head,
                                           AnnouncedFilter accepts);

/// Returns the index of the route that handles a CORS preflight request. Routes are matched against the method in
/// Access-Control-Request-Method instead of OPTIONS, and `match.headers` against the names in
/// Access-Control-Request-Headers.
///
/// Returns nullopt if `head` is not a preflight, no route matches, or the route has no `cors` block. The caller then
/// treats `head` as an ordinary request.
std::optional<std::size_t> preflight_route(const Router& router, const http::RequestHead& head);

}  // namespace oncegate::routing
