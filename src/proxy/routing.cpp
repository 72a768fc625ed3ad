#include "proxy/routing.hpp"

#include <algorithm>

#include "core/key/key.hpp"
#include "http/target.hpp"

namespace oncegate::proxy {

bool is_enforced(const config::Route& route, std::string_view method) {
    return route.policy && route.policy->mode != core::Mode::off &&
           std::ranges::contains(route.enforced_methods, method);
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

routing::Selection find_forwarding_route(const routing::Router& router, const http::RequestHead& head,
                                         std::optional<std::size_t> announced, routing::RequestDetails details,
                                         bool* needs_form) {
    auto found = routing::select_route(router, head, details, needs_form);
    if (found.route || found.route.error() != http::RouteTable::Miss::none || !announced) return found;
    const auto& route = router.config().routes[*announced];
    if (route.authorize || route.jwt) return found;
    return {*announced, routing::find_bypass(router, *announced, head, details, needs_form)};
}

bool has_key_header(const http::RequestHead& head) {
    return std::any_of(head.fields.begin(), head.fields.end(),
                       [](auto field) { return core::is_key_header(field.name); });
}

bool expects_deduplication(const routing::Router& router, const http::RequestHead& head) {
    if (http::is_safe_method(head.method)) return false;
    return has_key_header(head) || router.has_key_of_any_route(head);
}

}  // namespace oncegate::proxy
