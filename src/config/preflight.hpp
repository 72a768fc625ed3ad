#pragma once
// Which requests are preflights that a route's `cors` block answers (Fetch standard): one rule for whoever serves
// and for whoever explains.

#include <optional>

#include "config/config.hpp"
#include "http/routing/route_table.hpp"

namespace oncegate::config {

/// The route whose `cors` block answers this preflight: the one that the announced request would take. Nothing for
/// what is no preflight and for routes without a block: that is an ordinary request.
std::optional<std::size_t> preflight_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head);

}  // namespace oncegate::config
