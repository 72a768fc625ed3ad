#pragma once
// Routes CORS preflight requests (Fetch standard). The server and `explain` share this logic.

#include <optional>

#include "config/config.hpp"
#include "http/routing/route_table.hpp"

namespace oncegate::config {

/// Returns the index of the route that handles a preflight, matched by the method in Access-Control-Request-Method.
/// Returns nullopt if `head` is not a preflight, no route matches, or the route has no `cors` block. The caller then
/// treats it as an ordinary request.
std::optional<std::size_t> preflight_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head);

}  // namespace oncegate::config
