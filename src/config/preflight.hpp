#pragma once
// Selects the route for a CORS preflight request (Fetch standard). Both the server and `oncegate explain` use this
// code.

#include <optional>

#include "config/config.hpp"
#include "http/routing/route_table.hpp"

namespace oncegate::config {

/// Returns the index of the route that handles a CORS preflight request. Routes are matched against the method in
/// Access-Control-Request-Method instead of OPTIONS, and `match.headers` against the names in
/// Access-Control-Request-Headers.
///
/// Returns nullopt if `head` is not a preflight, no route matches, or the route has no `cors` block. The caller then
/// treats `head` as an ordinary request.
std::optional<std::size_t> preflight_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head);

}  // namespace oncegate::config
