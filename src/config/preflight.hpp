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

/// Returns true if the route's policy applies to requests with `method`.
bool is_enforced(const Route& route, std::string_view method);

/// Returns true if `rule` reads the key, or a part of it, from the header `name`.
bool is_key_header(const core::KeyRule& rule, std::string_view name);

/// Returns true if the route has no `cors` block, and the request may need a response that the upstream does not
/// produce: its policy applies, and it has a key header or the route requires a key or reads it from elsewhere.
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
