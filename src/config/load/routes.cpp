#include "config/load/routes.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/format.hpp"
#include "config/load/auth.hpp"
#include "config/load/forwarding.hpp"
#include "config/policy/validate.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "core/policy/presets.hpp"
#include "http/target.hpp"

namespace oncegate::config {

namespace {

std::optional<std::string> method_name(const Node& node, Diagnostics& errors) {
    auto written = text(node, errors);
    if (!written) return std::nullopt;
    if (base::iequals(*written, "CONNECT")) return errors.reject(node, "CONNECT is refused on every route");
    for (const auto method : http::common_methods) {
        if (*written == method || !base::iequals(*written, method)) continue;
        return errors.reject(node, "methods are case-sensitive; write {}", method);
    }
    if (base::is_token(*written)) return written;
    return errors.reject(node, "'{}' is not a method", *written);
}

void load_methods(const Node& node, http::RouteMatch& match, Diagnostics& errors) {
    for (const Node* item : items_of(node, errors, "must name at least one method; leave the key out to match any")) {
        auto method = method_name(*item, errors);
        if (!method) continue;
        if (std::ranges::find(match.methods, *method) != match.methods.end()) {
            errors.add(*item, "{} is already in this list", *method);
        }
        match.methods.push_back(std::move(*method));
    }
}

void load_match(const Node& node, http::RouteMatch& match, Diagnostics& errors) {
    Section section(node, errors, "{ path: /** }");
    if (const Node* host = section.optional("host")) {
        const auto written = text(*host, errors);
        if (written && (*written == "_" || *written == "*")) {
            errors.add(*host, "'{}' is no name; leave host out to match every one", *written);
        } else if (written && !is_host_pattern(*written)) {
            errors.add(*host, "'{}' is not a host name, or *. and a host name; a port takes no part", *written);
        }
        match.host = base::to_lower(written.value_or(""));
    }
    if (const Node* methods = section.optional("methods")) load_methods(*methods, match, errors);
    if (const Node* path = section.optional("path")) {
        const auto written = text(*path, errors);
        if (written) {
            auto pattern = http::PathPattern::parse(*written);
            if (pattern) match.path = std::move(*pattern);
            if (!pattern) errors.add(*path, "'{}' is not a path pattern: {}", *written, pattern.error().message);
        }
    }
    section.finish();
}

/// The methods of a match that a policy holds for.
std::vector<std::string> enforced_methods(const http::RouteMatch& match) {
    if (match.methods.empty()) return {"POST", "PATCH"};
    std::vector<std::string> methods = match.methods;
    std::erase_if(methods, is_safe_method);
    return methods;
}

/// `idempotency: money` names a policy where its block belongs.
void reject_bare_policy(const Node& node, const NamedPolicies& policies, Diagnostics& errors) {
    const bool named = std::ranges::count(policies, node.text, &NamedPolicies::value_type::first) > 0;
    const std::string key = core::preset(node.text) && !named ? "preset" : "policy";
    const std::string value = named || key == "preset" ? yaml_text(node.text) : "NAME";
    errors.add(node, "a mapping is expected here; write idempotency: {{ {}: {} }}", key, value);
}

void load_policy(const Node& node, const RouteContext& context, Route& route, Diagnostics& errors) {
    if (node.kind == Node::Kind::scalar) return reject_bare_policy(node, context.policies, errors);
    const auto layer = read_policy_layer(node, "route " + route.name, errors);
    auto resolved = resolve_policy(layer, context.policies, errors);
    if (!resolved) return;
    check_combinations(*resolved, errors);
    if (!context.allow_client_cert && has_kind(resolved->policy.scope, core::ScopePart::Kind::client_cert)) {
        errors.add(resolved->node_for("scope"),
                   "client_cert needs a listener that asks for it: tls with client_auth: required or optional");
    }
    check_scope_sources(*resolved, route, errors);
    if (resolved->policy.mode != core::Mode::off) {
        route.enforced_methods = enforced_methods(route.match);
        if (route.enforced_methods.empty()) {
            errors.add(node,
                       "no method of this route can be enforced: GET, HEAD, OPTIONS and TRACE never are; "
                       "add one to match.methods, or leave the block out");
        }
    }
    route.policy = std::move(resolved->policy);
    route.policy_values = std::move(resolved->values);
}

void load_name(Section& section, const std::vector<Route>& before, Route& route, Diagnostics& errors) {
    const Node* node = section.required("name");
    if (node == nullptr) return;
    route.name = name(*node, errors).value_or("");
    const bool taken = !route.name.empty() && std::ranges::count(before, route.name, &Route::name) > 0;
    if (taken) errors.add(*node, "another route is called '{}' already", route.name);
}

void load_upstream_reference(Section& section, const std::vector<Upstream>& upstreams, Route& route,
                             Diagnostics& errors) {
    const Node* node = section.required("upstream");
    if (node == nullptr) return;
    const auto written = name(*node, errors);
    if (!written) return;
    std::vector<std::string> names;
    for (const auto& upstream : upstreams) {
        if (!upstream.implicit) names.push_back(upstream.name);
    }
    const auto found = std::ranges::find(names, *written);
    if (found == names.end()) {
        errors.add(*node, "there is no upstream '{}'{}", *written, name_hint(*written, names));
    } else {
        route.upstream = static_cast<std::size_t>(found - names.begin());
    }
}

bool matches_everything(const http::RouteMatch& match) {
    return match.host.empty() && match.methods.empty() && (!match.path || match.path->text() == "/**");
}

}  // namespace

void load_routes(const Node& node, const RouteContext& context, std::vector<Route>& routes, Diagnostics& errors) {
    std::optional<std::string> catch_all;  // the first route that leaves nothing to those behind it
    for (const Node* item : items_of(node, errors, "must name at least one route")) {
        Section section(*item, errors);
        Route route;
        load_name(section, routes, route, errors);
        if (catch_all) {
            errors.add(*item,
                       "no request can get to this route: '{}' before it matches everything; the first match wins",
                       *catch_all);
        }
        if (const Node* match = section.required("match")) {
            const auto before = errors.count();
            load_match(*match, route.match, errors);
            const bool valid = errors.count() == before;
            if (valid && !catch_all && matches_everything(route.match)) catch_all = route.name;
        }
        load_upstream_reference(section, context.upstreams, route, errors);
        const Node* authorize = section.optional("authorize");
        const Node* jwt = section.optional("jwt");
        const Node* policy = section.optional("idempotency");
        const auto before_access = errors.count();
        if (authorize != nullptr) load_authorize(*authorize, context.upstreams, route, errors);
        if (jwt != nullptr) load_jwt(*jwt, route, errors);
        if (policy != nullptr) load_policy(*policy, context, route, errors);
        if (errors.count() == before_access) check_auth(*item, route, errors);
        load_forwarding(section, route, errors);
        section.finish();
        routes.push_back(std::move(route));
    }
}

}  // namespace oncegate::config
