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

/// The facts about a request that are not in its head.
struct RequestDetails {
    bool is_trusted_peer = false;  ///< The upstream receives the peer's X-Forwarded-Host.
    bool is_streamed = false;      ///< The body is large or of unknown length.
};

/// Returns an explanation for the client if the request must be rejected. That is the case if some reading of its
/// path, host, method or headers (see http/routing/variants) reaches a route whose policy, `authorize` or `signature`
/// the selected route does not apply, or if its path could leave the selected route's `rewrite.to`. `selected` is the
/// route that `table` or select_route() found for `head`.
///
/// If `needs_form` is not null, it is set to true if the body may be a form in which a `_method` field would skip a
/// protection. The caller must then check the values of that field as method overrides.
std::optional<std::string> find_bypass(const Config& config, const http::RouteTable& table, std::size_t selected,
                                       const http::RequestHead& head, RequestDetails details = {},
                                       bool* needs_form = nullptr);

struct Selection {
    Result<std::size_t, http::RouteTable::Miss> route;
    std::optional<std::string> bypass = std::nullopt;  ///< The result of find_bypass(), if there is a route.
};

/// Finds the route of a request and calls find_bypass(). A request that would be rejected uses the route with a policy
/// that matches it with or without a trailing slash, if that skips no protection. Many frameworks redirect between
/// these two paths. No other request is moved to another route.
Selection select_route(const Config& config, const http::RouteTable& table, const http::RequestHead& head,
                       RequestDetails details = {}, bool* needs_form = nullptr);

/// Returns true if repeating `head`, a request on `route`, at the URL `location` selects a route with a policy and is
/// certain to use another record, because the route or the path in its scope differs.
bool leaves_scope(const Config& config, const http::RouteTable& table, const Route& route,
                  const http::RequestHead& head, std::string_view location);

/// Returns true if the method is unsafe and the request has an Idempotency-Key header, or a header or query parameter
/// from which any route reads its key.
bool expects_deduplication(const Config& config, const http::RequestHead& head);

/// Returns `scope` with the `path` and `method` values that all variants of the request share, or nullopt if it already
/// has those values. `scope` must be the result of core::read_scope() for the route's policy.
std::optional<std::vector<core::ScopeValue>> canonical_scope(const Route& route, const http::RequestHead& head,
                                                             const std::vector<core::ScopeValue>& scope);

/// Returns whether the request has a header that satisfies core::is_key_header().
bool has_key_header(const http::RequestHead& head);

}  // namespace oncegate::config
