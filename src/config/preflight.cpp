#include "config/preflight.hpp"

#include <algorithm>

#include "http/field_list.hpp"
#include "http/routing/cors.hpp"

namespace oncegate::config {
namespace {

/// Returns the request that a preflight announces. A preflight has only the names of its headers, so each of them gets
/// the value that `match` requires, or else an empty value.
http::RequestHead announced_request(http::RequestHead head, std::string_view method, const http::RouteMatch& match) {
    head.method = method;
    const auto names = head.fields.combined("Access-Control-Request-Headers").value_or("");
    http::for_each_element(names, [&](std::string_view name) {
        if (const auto value = match.headers.find(name)) {
            head.fields.set(name, *value);
        } else if (!name.empty()) {
            head.fields.add(name, "");
        }
    });
    return head;
}

/// Returns the route of the request that a preflight announces, if `accepts(route, request)` is true.
template <class Predicate>
std::optional<std::size_t> announced_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head, Predicate accepts) {
    const auto method = http::preflight_method(head);
    if (!method) return std::nullopt;
    for (std::size_t index = 0; index < config.routes.size(); ++index) {
        const auto& route = config.routes[index];
        if (route.match.headers.empty()) continue;
        const auto request = announced_request(head, *method, route.match);
        const auto found = select_route(config, routes, request).route;
        if (found && *found == index && accepts(route, request)) return index;
    }
    const auto request = announced_request(head, *method, {});
    const auto found = select_route(config, routes, request).route;
    if (found.has_error() || !accepts(config.routes[*found], request)) return std::nullopt;
    return *found;
}

}  // namespace

std::optional<std::size_t> preflight_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head) {
    return announced_route(routes, config, head,
                           [](const Route& route, const http::RequestHead&) { return route.cors.has_value(); });
}

bool is_enforced(const Route& route, std::string_view method) {
    return route.policy && route.policy->mode != core::Mode::off &&
           std::ranges::count(route.enforced_methods, method) > 0;
}

bool inherits_cors(const Route& route, const http::RequestHead& head) {
    if (route.cors || route.signature || !is_enforced(route, head.method)) return false;
    const auto& rule = route.policy->key;
    for (const auto& alternative : rule.from) {
        for (const auto& location : alternative) {
            if (location.kind != core::KeyLocation::Kind::header || head.fields.contains(location.name)) return true;
        }
    }
    return rule.required;
}

std::optional<std::size_t> keyed_preflight_route(const http::RouteTable& routes, const Config& config,
                                                 const http::RequestHead& head) {
    return announced_route(routes, config, head, inherits_cors);
}

Selection find_forwarding_route(const http::RouteTable& routes, const Config& config, const http::RequestHead& head,
                                std::optional<std::size_t> announced, RequestDetails details, bool* needs_form) {
    auto found = select_route(config, routes, head, details, needs_form);
    if (found.route || found.route.error() != http::RouteTable::Miss::none || !announced) return found;
    const auto& route = config.routes[*announced];
    if (route.authorize || route.jwt) return found;
    return {*announced, find_bypass(config, routes, *announced, head, details, needs_form)};
}

}  // namespace oncegate::config
