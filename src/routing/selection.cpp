#include "routing/selection.hpp"

#include <algorithm>

#include "http/field_values.hpp"
#include "http/routing/cors.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::routing {

namespace {

/// Returns the request that a preflight announces. A preflight has only the names of its headers, so each of them gets
/// the value that `match` requires, or else an empty value.
http::RequestHead announced_request(http::RequestHead head, std::string_view method, const http::RouteMatch& match) {
    head.method = method;
    const auto names = head.fields.combined("Access-Control-Request-Headers").value_or("");
    http::Fields matched;  // Setting them in `head` for each repetition of a name would take quadratic time.
    http::for_each_element(names, [&](std::string_view name) {
        if (const auto value = match.headers.find(name)) {
            if (!matched.contains(name)) matched.add(name, *value);
        } else if (!name.empty()) {
            head.fields.add(name, "");
        }
    });
    for (const auto [name, value] : matched) head.fields.set(name, value);
    return head;
}

/// Returns the route that `head` would use without the routes that only add receipts to it.
std::optional<std::size_t> find_without_receipts(const Router& router, const http::RequestHead& head) {
    const auto& routes = router.config().routes;
    const auto general =
        router.table().find(head, [&](std::size_t index) { return has_exact_receipts(routes[index]); });
    if (!general || !routes[*general].deduplicates(head.method)) return std::nullopt;
    const auto confirmed = router.table().find(
        head, [&](std::size_t index) { return router.only_adds_receipts(routes[index], routes[*general]); });
    return confirmed && *confirmed == *general ? std::optional(*general) : std::nullopt;
}

}  // namespace

Selection select_route(const Router& router, const http::RequestHead& head, RequestDetails details, bool* needs_form) {
    Selection selection{router.table().find(head)};
    if (selection.route) selection.bypass = find_bypass(router, *selection.route, head, details, needs_form);
    if (selection.route && !selection.bypass) return selection;
    // The upstream may give `POST /v1%2Fpay` to a handler without receipts, so it must not be sent twice.
    const auto general = find_without_receipts(router, head);
    if (general && !(selection.route && *selection.route == *general) &&
        !find_bypass(router, *general, head, details, needs_form))
        return {*general};

    const auto [path, query] = http::split_target(head.target);
    const bool is_unmatched = !selection.route && selection.route.error() == http::RouteTable::Miss::none;
    if (!(is_unmatched || selection.bypass) || path == "/" || !path.starts_with('/')) return selection;

    // `POST /pay/` uses a route with a policy for `/pay`, and `POST /pay` uses one for `/pay/`.
    auto other = head;
    const auto end = head.target.size() - query.size();
    path.ends_with('/') ? other.target.erase(end - 1, 1) : other.target.insert(end, 1, '/');
    const auto index = router.table().find(other);
    if (!index) return selection;
    const auto& route = router.config().routes[*index];
    if (route.match.exact_path || !route.deduplicates(head.method) ||
        path_pattern(route).matches(http::normalize_path(path)) ||
        find_bypass(router, *index, head, details, needs_form))
        return selection;
    return {index};
}

std::optional<std::vector<core::ScopeValue>> canonical_scope(const Route& route, const http::RequestHead& head,
                                                             const std::vector<core::ScopeValue>& scope) {
    std::optional<std::vector<core::ScopeValue>> canonical;
    for (std::size_t i = 0; i < scope.size(); ++i) {
        const auto kind = route.policy->scope[i].kind;
        std::string value;
        if (kind == core::ScopePart::Kind::path) value = route.match.canonical_path(scope[i].value.value_or(""));
        if (kind == core::ScopePart::Kind::method) {
            const auto methods = http::method_overrides(head, route.enforced_methods);
            const auto enforced = std::ranges::find_first_of(methods, route.enforced_methods);
            if (enforced != methods.end()) value = *enforced;
        }
        if (value.empty() || value == scope[i].value) continue;
        if (!canonical) canonical = scope;
        (*canonical)[i].value = std::move(value);
    }
    return canonical;
}

std::optional<std::size_t> announced_route(const Router& router, const http::RequestHead& head,
                                           AnnouncedFilter accepts) {
    const auto method = http::preflight_method(head);
    if (!method) return std::nullopt;
    for (const auto index : router.header_routes()) {
        const auto& route = router.config().routes[index];
        const auto request = announced_request(head, *method, route.match);
        const auto found = select_route(router, request).route;
        if (found && *found == index && accepts(route, request)) return index;
    }
    const auto request = announced_request(head, *method, {});
    const auto found = select_route(router, request).route;
    if (found.has_error() || !accepts(router.config().routes[*found], request)) return std::nullopt;
    return *found;
}

std::optional<std::size_t> preflight_route(const Router& router, const http::RequestHead& head) {
    return announced_route(router, head,
                           [](const Route& route, const http::RequestHead&) { return route.cors.has_value(); });
}

}  // namespace oncegate::routing
