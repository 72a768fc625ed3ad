#pragma once
// A route's `cors` block at work: preflights are answered here and go no further, neither claimed nor recorded
// nor authorised, and every other answer of the route says which origin may read it. The stored record knows nothing
// of it: a replay carries what goes for the origin that asks for it.

#include <optional>

#include "async/task.hpp"
#include "config/config.hpp"
#include "http/routing/cors.hpp"
#include "proxy/downstream.hpp"

namespace oncegate::proxy {

/// What the answers of `route` say about the origin of this request; nothing when the route has no `cors` block.
std::optional<http::CorsHeaders> cors_fields(const config::Route& route, const http::RequestHead& head);

Task<void> respond_to_preflight(Downstream& client, const config::Route& route);

}  // namespace oncegate::proxy
