#include "config/preflight.hpp"

#include "http/field_list.hpp"
#include "http/routing/cors.hpp"

namespace oncegate::config {
namespace {

/// Returns the request that a preflight announces. A preflight has only the names of its headers, so each of them gets
/// the value that `match` requires.
http::RequestHead announced_request(http::RequestHead head, std::string_view method, const http::RouteMatch& match) {
    head.method = method;
    const auto names = head.fields.combined("Access-Control-Request-Headers").value_or("");
    http::for_each_element(names, [&](std::string_view name) {
        if (const auto value = match.headers.find(name)) head.fields.set(name, *value);
    });
    return head;
}

}  // namespace

std::optional<std::size_t> preflight_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head) {
    const auto method = http::preflight_method(head);
    if (!method) return std::nullopt;
    for (std::size_t index = 0; index < config.routes.size(); ++index) {
        const auto& route = config.routes[index];
        if (route.match.headers.empty() || !route.cors) continue;
        const auto found = routes.find(announced_request(head, *method, route.match));
        if (found && *found == index) return index;
    }
    const auto found = routes.find(announced_request(head, *method, {}));
    if (found.has_error() || !config.routes[*found].cors) return std::nullopt;
    return *found;
}

}  // namespace oncegate::config
