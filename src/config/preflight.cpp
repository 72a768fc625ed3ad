#include "config/preflight.hpp"

#include "http/routing/cors.hpp"

namespace oncegate::config {

std::optional<std::size_t> preflight_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head) {
    const auto method = http::preflight_method(head);
    if (!method) return std::nullopt;
    http::RequestHead actual_request = head;
    actual_request.method = *method;
    const auto found = routes.find(actual_request);
    if (found.has_error() || !config.routes[*found].cors) return std::nullopt;
    return *found;
}

}  // namespace oncegate::config
