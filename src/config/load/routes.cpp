#include "config/load/routes.hpp"

#include <algorithm>
#include <utility>

#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/format.hpp"
#include "config/load/auth.hpp"
#include "config/load/forwarding.hpp"
#include "config/load/signature.hpp"
#include "config/policy/validate.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "core/policy/presets.hpp"
#include "http/known_fields.hpp"
#include "http/target.hpp"

namespace oncegate::config {

namespace {

std::optional<std::string> method_name(const Node& node, Diagnostics& errors) {
    auto value = text(node, errors);
    if (!value) return std::nullopt;
    if (base::iequals(*value, "CONNECT")) return errors.reject(node, "the CONNECT method is not supported");
    for (const auto method : http::common_methods) {
        if (*value == method || !base::iequals(*value, method)) continue;
        return errors.reject(node, "methods are case-sensitive; use {}", method);
    }
    if (base::is_token(*value)) return value;
    return errors.reject(node, "'{}' is not a valid HTTP method", *value);
}

void load_methods(const Node& node, http::RouteMatch& match, Diagnostics& errors) {
    for (const Node* item :
         list_items(node, errors, "must contain at least one method; omit the key to match all methods")) {
        auto method = method_name(*item, errors);
        if (!method) continue;
        if (std::ranges::find(match.methods, *method) != match.methods.end()) {
            errors.add(*item, "{} is already in this list", *method);
        }
        match.methods.push_back(std::move(*method));
    }
}

void load_match_headers(const Node& node, http::RouteMatch& match, Diagnostics& errors) {
    if (node.kind != Node::Kind::mapping || node.entries.empty())
        return errors.add(node, "expected a mapping of header names to values, such as { X-Api-Version: \"2\" }");
    for (const auto& [header, location, value] : node.entries) {
        std::string_view error;
        if (match.headers.contains(header)) error = "is listed more than once";
        if (http::known_field(header).is(http::FieldTrait::hop_by_hop | http::FieldTrait::framing))
            error = "cannot be matched because it is a hop-by-hop or message framing header";
        if (base::iequals(header, "Host")) error = "cannot be matched here; use match.host";
        if (!base::is_token(header)) error = "is not a valid header name";
        if (!error.empty()) errors.add(location, "{}: '{}' {}", node.path, header, error);
        const auto wanted = name(value, errors);
        if (!wanted) continue;
        if (*wanted == "*") errors.add(value, "wildcards are not supported; the value must match exactly");
        if (base::trim_ows(*wanted) != *wanted) errors.add(value, "must not start or end with whitespace");
        match.headers.add(header, *wanted);
    }
}

void load_match(const Node& node, http::RouteMatch& match, Diagnostics& errors) {
    Section section(node, errors, "{ path: /** }");
    if (const Node* host = section.find("host")) {
        const auto value = text(*host, errors);
        if (value && (*value == "_" || *value == "*")) {
            errors.add(*host, "'{}' is not a valid host name; omit the key to match all hosts", *value);
        } else if (value && !is_host_pattern(*value)) {
            errors.add(
                *host,
                "'{}' is not a valid host pattern; use a name such as api.example.com or *.example.com, without a port",
                redact_url(*value));
        }
        match.host = base::to_lower(value.value_or(""));
    }
    if (const Node* methods = section.find("methods")) load_methods(*methods, match, errors);
    if (const Node* path = section.find("path")) {
        const auto value = text(*path, errors);
        if (value) {
            auto pattern = http::PathPattern::parse(*value);
            if (pattern) match.path = std::move(*pattern);
            if (!pattern) errors.add(*path, "'{}' is not a valid path pattern: {}", *value, pattern.error().message);
        }
    }
    if (const Node* headers = section.find("headers")) load_match_headers(*headers, match, errors);
    static const Choice<std::pair<bool, bool>> host_and_path{
        {{"false", {false, false}}, {"true", {true, true}}, {"host", {true, false}}, {"path", {false, true}}}};
    std::pair<bool, bool> exact;
    section.read("exact", exact, host_and_path);
    match.exact_host = exact.first;
    match.exact_path = exact.second;
    section.finish();
}

/// Returns the HTTP methods that a route's idempotency policy applies to: the methods in `match` other than safe ones
/// such as GET, or POST and PATCH if `match` lists no methods.
std::vector<std::string> enforced_methods(const http::RouteMatch& match) {
    if (match.methods.empty()) return {"POST", "PATCH"};
    std::vector<std::string> methods = match.methods;
    std::erase_if(methods, http::is_safe_method);
    return methods;
}

/// Reports an `idempotency` value that is a plain name instead of a mapping. The error suggests the correct form,
/// `idempotency: { policy: NAME }` or `idempotency: { preset: NAME }`.
void reject_bare_policy(const Node& node, const NamedPolicies& policies, Diagnostics& errors) {
    const bool is_named_policy = std::ranges::count(policies, node.text, &NamedPolicies::value_type::first) > 0;
    const std::string key = core::preset(node.text) && !is_named_policy ? "preset" : "policy";
    const std::string value = is_named_policy || key == "preset" ? yaml_text(node.text) : "NAME";
    errors.add(node, "expected a mapping; use idempotency: {{ {}: {} }}", key, value);
}

/// Checks a route with `preset: grpc`. A keyed request is read completely before it is forwarded, which would stall a
/// streaming call, so the route must name one method.
void check_grpc_route(const Node& node, const Route& route, const RouteContext& context, Diagnostics& errors) {
    if (!route.match.path || route.match.path->text().find_first_of("*{") != std::string::npos) {
        errors.add(node,
                   "preset: grpc requires match.path to name one unary method, such as /package.Service/Method, "
                   "because a wildcard could match a streaming method");
    }
    if (route.upstream >= context.upstreams.size()) return;
    const auto& upstream = context.upstreams[route.upstream];
    const bool negotiates = upstream.protocol == base::Protocol::automatic &&
                            std::ranges::all_of(upstream.servers, &base::Endpoint::is_https);
    if (upstream.protocol != base::Protocol::http2 && !negotiates)
        errors.add(node, "preset: grpc requires HTTP/2; set protocol: http2 in the upstream '{}'", upstream.name);
}

void load_policy(const Node& node, const RouteContext& context, Route& route, Diagnostics& errors) {
    if (node.kind == Node::Kind::scalar) return reject_bare_policy(node, context.policies, errors);
    const auto layer = read_policy_layer(node, "route " + route.name, errors);
    const auto adjust = [&route](ResolvedPolicy& policy) { apply_sender_defaults(route, policy); };
    auto resolved = resolve_policy(layer, context.policies, adjust, errors);
    if (!resolved) return;
    check_combinations(*resolved, errors);
    if (!context.allow_client_cert && has_kind(resolved->policy.scope, core::ScopePart::Kind::client_cert)) {
        errors.add(resolved->node_for("scope"),
                   "client_cert requires a listener with tls.client_auth set to 'required' or 'optional'");
    }
    check_scope_sources(*resolved, route, errors);
    check_event_id(route, *resolved, errors);
    if (resolved->policy.mode != core::Mode::off) {
        if (resolved->policy.grpc) check_grpc_route(node, route, context, errors);
        route.enforced_methods = enforced_methods(route.match);
        if (route.enforced_methods.empty()) {
            errors.add(node,
                       "has no effect because GET, HEAD, OPTIONS and TRACE are always passed through; add another "
                       "method to match.methods or remove the idempotency block");
        }
    }
    route.policy = std::move(resolved->policy);
    route.policy_values = std::move(resolved->values);
}

void load_name(Section& section, const std::vector<Route>& previous_routes, Route& route, Diagnostics& errors) {
    const Node* node = section.find("name");
    if (node == nullptr) return;
    route.name = name(*node, errors).value_or("");
    const bool is_duplicate = !route.name.empty() && std::ranges::count(previous_routes, route.name, &Route::name) > 0;
    if (is_duplicate) errors.add(*node, "duplicate route name '{}'", route.name);
}

/// Reads `id`. The route's policy must already be loaded.
void load_route_id(const Node& node, Section& section, const std::vector<Route>& previous_routes, Route& route,
                   Diagnostics& errors) {
    section.read("id", route.explicit_id, name);
    for (const auto& other : previous_routes) {
        if (other.id() != route.id() || other.name == route.name || !other.policy || !route.policy) continue;
        // A queued request names its route only by ID, and it must be delivered to the right upstream.
        if (other.policy->completer || route.policy->completer)
            errors.add(node,
                       "route '{}' also has the id '{}'; a route with a completer or delivery: async needs a unique id",
                       other.name, route.id());
    }
}

void load_upstream_reference(Section& section, const std::vector<Upstream>& upstreams, Route& route,
                             Diagnostics& errors) {
    const Node* node = section.find("upstream");
    if (node == nullptr) return;
    const auto value = name(*node, errors);
    if (!value) return;
    std::vector<std::string> names;
    for (const auto& upstream : upstreams) {
        if (!upstream.implicit) names.push_back(upstream.name);
    }
    const auto found = std::ranges::find(names, *value);
    if (found == names.end()) {
        errors.add(*node, "unknown upstream '{}'{}", *value, name_hint(*value, names));
    } else {
        route.upstream = static_cast<std::size_t>(found - names.begin());
    }
}

bool matches_everything(const http::RouteMatch& match) {
    return match.host.empty() && match.methods.empty() && match.headers.empty() &&
           (!match.path || match.path->text() == "/**");
}

}  // namespace

void load_routes(const Node& node, const RouteContext& context, std::vector<Route>& routes, Diagnostics& errors) {
    std::optional<std::string> catch_all;  // Name of the first route that matches all requests.
    for (const Node* item : list_items(node, errors, "must contain at least one route")) {
        Section section(*item, errors);
        Route route;
        load_name(section, routes, route, errors);
        if (catch_all) {
            errors.add(
                *item,
                "this route is unreachable because the earlier route '{}' matches all requests; reorder the routes",
                *catch_all);
        }
        if (const Node* match = section.find("match")) {
            const auto errors_before = errors.count();
            load_match(*match, route.match, errors);
            const bool valid = errors.count() == errors_before;
            if (valid && !catch_all && matches_everything(route.match)) catch_all = route.name;
        }
        load_upstream_reference(section, context.upstreams, route, errors);
        const Node* authorize = section.find("authorize");
        const Node* jwt = section.find("jwt");
        const Node* policy = section.find("idempotency");
        const auto errors_before_auth = errors.count();
        if (authorize != nullptr) load_authorize(*authorize, context.upstreams, route, errors);
        if (jwt != nullptr) load_jwt(*jwt, route, errors);
        if (const Node* signature = section.find("signature")) load_signature(*signature, route, errors);
        if (policy != nullptr) load_policy(*policy, context, route, errors);
        if (errors.count() == errors_before_auth) check_auth(*item, route, errors);
        load_forwarding(section, context.limits, route, errors);
        load_route_id(*item, section, routes, route, errors);
        section.finish();
        routes.push_back(std::move(route));
    }
}

}  // namespace oncegate::config
