#pragma once
// Implements a route's `cors` block. The proxy responds to preflight requests itself, without calling the authorization
// service or the store. The CORS headers that it adds to other responses are not stored, so a replayed response gets
// headers that match the Origin of the retry.

#include <optional>

#include "async/task.hpp"
#include "config/config.hpp"
#include "http/routing/cors.hpp"
#include "proxy/downstream.hpp"

namespace oncegate::proxy {

/// Returns the CORS response headers for the request's origin, or nullopt if the route has no `cors` block.
std::optional<http::CorsHeaders> cors_fields(const config::Route& route, const http::RequestHead& head);

/// Sends a 204 response to a preflight request. The route must have a `cors` block.
Task<void> respond_to_preflight(Downstream& client, const config::Route& route);

}  // namespace oncegate::proxy
