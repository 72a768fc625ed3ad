#include "proxy/routing.hpp"

#include <algorithm>

#include "core/key/key.hpp"
#include "http/target.hpp"

namespace oncegate::proxy {

bool is_enforced(const config::Route& route, std::string_view method) {
    return route.policy && route.policy->mode != core::Mode::off &&
           std::ranges::count(route.enforced_methods, method) > 0;
}

bool inherits_cors(const config::Route& route, const http::RequestHead& head) {
    if (route.cors || route.signature || !route.deduplicates(head.method)) return false;
    const auto& rule = route.policy->key;
    for (const auto& alternative : rule.from) {
        for (const auto& location : alternative) {
            if (location.kind != core::KeyLocation::Kind::header || head.fields.contains(location.name)) return true;
        }
    }
    return rule.required;
}

config::Selection find_forwarding_route(const http::RouteTable& routes, const config::Config& config,
                                        const http::RequestHead& head, std::optional<std::size_t> announced,
                                        config::RequestDetails details, bool* needs_form) {
    auto found = config::select_route(config, routes, head, details, needs_form);
    if (found.route || found.route.error() != http::RouteTable::Miss::none || !announced) return found;
    const auto& route = config.routes[*announced];
    if (route.authorize || route.jwt) return found;
    return {*announced, config::find_bypass(config, routes, *announced, head, details, needs_form)};
}

bool has_key_header(const http::RequestHead& head) {
    return std::any_of(head.fields.begin(), head.fields.end(),
                       [](auto field) { return core::is_key_header(field.name); });
}

bool expects_deduplication(const config::Config& config, const http::RequestHead& head) {
    if (http::is_safe_method(head.method)) return false;
    const auto has_key = [&](const config::Route& route) {
        return route.policy && config::has_key_in_head(route.policy->key, head);
    };
    return has_key_header(head) || std::ranges::any_of(config.routes, has_key);
}

}  // namespace oncegate::proxy
