#pragma once
// Detects requests that could reach a protected handler in the upstream without passing through its route. For example,
// `POST /PAY` does not match a route for `/pay`, but many frameworks give both paths to the same handler.

#include <optional>
#include <string>

#include "routing/router.hpp"

namespace oncegate::routing {

/// The facts about a request that are not in its head.
struct RequestDetails {
    bool is_trusted_peer = false;  ///< The upstream receives the peer's X-Forwarded-Host.
    bool is_streamed = false;      ///< The body is large or of unknown length.
};

/// Why a request is rejected.
struct Bypass {
    /// The explanation for the client. It contains no host or literal path segment that the request lacks.
    std::string reason;
    const Route* route = nullptr;  ///< The route that would be bypassed, if one is known. The configuration owns it.

    /// Returns `reason` and the name of the route, for the log and `oncegate explain`.
    std::string operator_message() const;
};

/// Returns an explanation if the request must be rejected. That is the case if some reading of its
/// path, host, method or headers (see http/routing/variants) reaches a route whose policy, `authorize` or `signature`
/// the selected route does not apply, or if its path could leave the selected route's `rewrite.to`. `selected` is the
/// route that the route table or select_route() found for `head`.
///
/// If `needs_form` is not null, it is set to true if the body may be a form in which a `_method` field would skip a
/// protection. The caller must then check the values of that field as method overrides.
std::optional<Bypass> find_bypass(const Router& router, std::size_t selected, const http::RequestHead& head,
                                  RequestDetails details = {}, bool* needs_form = nullptr);

}  // namespace oncegate::routing
