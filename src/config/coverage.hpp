#pragma once
// Detects requests that could reach a protected handler in the upstream without passing through its policy.

#include <optional>
#include <string>
#include <vector>

#include "config/config.hpp"
#include "core/record/scope.hpp"

namespace oncegate::config {

/// Builds the table that maps a request to an index into Config::routes.
http::RouteTable make_route_table(const Config& config);

/// Returns true if the upstreams of both routes have a server in common.
bool share_a_server(const Config& config, const Route& a, const Route& b);

/// Returns an explanation for the client if the request must be rejected, because it is a variant that would bypass a
/// route's policy or authorization (see http/routing/variants). `selected` is the route that `table` found for `head`.
/// A path that could leave the selected route's `rewrite.to` is also rejected.
///
/// A variant is never moved to the route that it resembles, because that would skip the selected route's authorization.
std::optional<std::string> find_bypass(const Config& config, const http::RouteTable& table, std::size_t selected,
                                       const http::RequestHead& head);

/// Returns true if the method is unsafe and the request has an Idempotency-Key header, or a header or query parameter
/// from which any route reads its key.
bool expects_deduplication(const Config& config, const http::RequestHead& head);

/// Returns `scope` with the `path` and `method` values that all variants of the request share, or nullopt if it already
/// has those values. `scope` must be the result of core::read_scope() for the route's policy.
std::optional<std::vector<core::ScopeValue>> canonical_scope(const Route& route, const http::RequestHead& head,
                                                             const std::vector<core::ScopeValue>& scope);

/// Returns whether the request has an Idempotency-Key header, or the common variant X-Idempotency-Key.
bool has_key_header(const http::RequestHead& head);

}  // namespace oncegate::config
