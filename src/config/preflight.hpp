#pragma once
// Selects the route for a CORS preflight request (Fetch standard). Both the server and `oncegate explain` use this
// code.

#include <optional>

#include "config/config.hpp"
#include "config/coverage.hpp"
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

/// Returns true if the route's policy applies to `method`. Unlike Route::deduplicates(), it includes shadow mode.
bool is_enforced(const Route& route, std::string_view method);

/// Returns true if the upstream's preflight response determines the CORS headers for `head`. That is the case if the
/// route has neither `cors` nor `signature`, and its policy may replay or reject the request.
bool inherits_cors(const Route& route, const http::RequestHead& head);

/// If `head` is a preflight that announces a request for which inherits_cors() is true, returns that request's route.
std::optional<std::size_t> keyed_preflight_route(const http::RouteTable& routes, const Config& config,
                                                 const http::RequestHead& head);

/// Extends select_route(). `announced` is the result of keyed_preflight_route(). A preflight that
/// matches no route uses the announced one, unless that route authenticates its requests.
Selection find_forwarding_route(const http::RouteTable& routes, const Config& config, const http::RequestHead& head,
                                std::optional<std::size_t> announced, RequestDetails details,
                                bool* needs_form = nullptr);

}  // namespace oncegate::config
