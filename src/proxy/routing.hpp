#pragma once
// The routing decisions that only a running proxy needs. routing/selection has those that `oncegate check` and
// `oncegate explain` share with it.

#include <optional>
#include <string_view>

#include "routing/selection.hpp"

namespace oncegate::proxy {

/// Returns true if the route's policy applies to `method`. Unlike Route::deduplicates(), it includes `mode: observe`.
bool is_enforced(const config::Route& route, std::string_view method);

/// Returns true if the upstream's preflight response determines the CORS headers for `head`. That is the case if the
/// route has neither `cors` nor `signature`, and its policy may replay or reject the request.
bool inherits_cors(const config::Route& route, const http::RequestHead& head);

/// Extends routing::select_route(). `announced` is the result of routing::announced_route() for inherits_cors(). A
/// preflight that matches no route uses the announced one, unless that route authenticates its requests.
routing::Selection find_forwarding_route(const routing::Router& router, const http::RequestHead& head,
                                         std::optional<std::size_t> announced, routing::RequestDetails details,
                                         bool* needs_form = nullptr);

/// Returns true if the method is unsafe and the request has an Idempotency-Key header, or a header or query parameter
/// from which any route reads its key.
bool expects_deduplication(const routing::Router& router, const http::RequestHead& head);

/// Returns whether the request has a header that satisfies core::is_key_header().
bool has_key_header(const http::RequestHead& head);

}  // namespace oncegate::proxy
