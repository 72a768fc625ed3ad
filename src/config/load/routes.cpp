// The `routes` section. auth.cpp, signature.cpp and config/policy have the remaining blocks of a route.

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/load/sections.hpp"
#include "core/credentials/names.hpp"
#include "core/policy/presets.hpp"
#include "http/known_fields.hpp"
#include "http/routing/cors.hpp"
#include "http/target.hpp"

namespace oncegate::config {

namespace {

using namespace std::chrono_literals;
using http::FieldId;
using http::FieldTrait;
using http::RouteMatch;

std::optional<std::string> host_pattern(const Node& node, Diagnostics& errors) {
    const auto value = text(node, errors);
    if (!value) return std::nullopt;
    if (*value == "_" || *value == "*")
        return errors.reject(node, "'{}' is not a valid host name; omit the key to match all hosts", *value);
    if (is_host_pattern(*value)) return base::to_lower(*value);
    return errors.reject(
        node, "'{}' is not a valid host pattern; use a name such as api.example.com or *.example.com, without a port",
        redact_url(*value));
}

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

void read_methods(const Node& node, Diagnostics& errors, RouteMatch& match) {
    for (const Node* item :
         list_items(node, errors, "must contain at least one method; omit the key to match all methods")) {
        auto method = method_name(*item, errors);
        if (!method) continue;
        if (std::ranges::contains(match.methods, *method)) {
            errors.add(*item, "{} is already in this list", *method);
        }
        match.methods.push_back(std::move(*method));
    }
}

void read_match_headers(const Node& node, Diagnostics& errors, RouteMatch& match) {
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

void read_exact(const Node& node, Diagnostics& errors, RouteMatch& match) {
    if (!read_keyword(node, errors)) return;
    match.exact_host = node.text == "true" || node.text == "host";
    match.exact_path = node.text == "true" || node.text == "path";
}

std::string show_exact(const RouteMatch& match) {
    if (match.exact_host == match.exact_path) return yaml_text(match.exact_host);
    return match.exact_host ? "host" : "path";
}

constexpr Setting<RouteMatch> match_settings[] = {
    {"host", member<&RouteMatch::host>(), text_value("string", host_pattern), described("any host"),
     "The host name, without a port."},
    {"methods", member<&RouteMatch::methods, read_methods>(), list_of(text_value(), "list of uppercase methods"),
     described("any method"), "The methods to match."},
    {"path", member<&RouteMatch::path, read_path>(), text_value("path pattern"), described("any path"),
     "An exact path, a prefix such as `/orders/**`, or a pattern such as `/orders/{id}`, where `{id}` matches one "
     "segment."},
    {"headers", member<&RouteMatch::headers, read_match_headers>(),
     by_name(text_value(), "mapping of header names to values"), none,
     "Headers that the request must contain exactly once, with exactly these values."},
    {"exact", member<&RouteMatch::exact_host, read_exact, show_exact>(), one_of("false host path true"),
     "Whether the route matches only the exact host, the exact path or both, and ignores their variants."},
};

/// Returns an error if `name` is a message framing or hop-by-hop header. The proxy generates these headers itself, so a
/// route cannot modify them in requests or responses.
Result<void, Error> check_end_to_end(std::string_view name) {
    const auto known = http::known_field(name);
    if (known.is(FieldTrait::framing)) return Error{"cannot be modified because the proxy controls message framing"};
    if (known.is(FieldTrait::hop_by_hop)) return Error{"cannot be modified because it is a hop-by-hop header"};
    return {};
}

Result<void, Error> check_response_edit(std::string_view name) {
    if (http::known_field(name).id != FieldId::idempotency_outcome) return check_end_to_end(name);
    return Error{"is consumed by the proxy and is never sent to clients"};
}

/// Validates a header value (RFC 9110, section 5.5). Surrounding whitespace is rejected because recipients strip it.
bool is_field_value(std::string_view value) {
    return std::ranges::none_of(value, base::is_invalid_in_field) && base::trim_ows(value) == value;
}

constexpr std::string_view empty_block = "must not be empty; add an entry or remove the key";

/// Reads the `set` and `remove` settings that modify either the request headers or the response headers of a route.
/// Reports a header name that `check` rejects or that appears more than once.
template <Result<void, Error> (*check)(std::string_view)>
void read_edits(const Node& node, Diagnostics& errors, http::HeaderEdits& edits) {
    std::set<std::string> seen;
    const auto accept = [&](const std::string& name, SourceLocation location, const std::string& path) {
        auto result = check(name);
        if (!seen.insert(base::to_lower(name)).second)
            result =
                Error{"is listed more than once; a header can appear only once across the 'set' and 'remove' settings"};
        if (name.contains('*')) result = Error{"contains a wildcard, which is not supported; list each header by name"};
        if (!base::is_token(name)) result = Error{"is not a valid header name"};
        if (!result) errors.add(location, "{}: '{}' {}", path, name, result.error().message);
        return result.has_value();
    };
    const Section section(node, errors);
    if (node.kind == Node::Kind::mapping && node.entries.empty()) errors.add(node, empty_block);
    if (const Node* set = section.find("set")) {
        const bool mapping = set->kind == Node::Kind::mapping;
        if (!mapping) errors.add(*set, "expected a mapping of header names to values");
        if (mapping && set->entries.empty()) errors.add(*set, empty_block);
        for (const auto& [name, location, value] : set->entries) {
            if (!accept(name, location, set->path) || !text(value, errors)) continue;
            if (!is_field_value(value.text)) {
                errors.add(value,
                           "a header value must not contain control characters, or start or end with whitespace");
            }
            edits.set.emplace_back(name, value.text);
        }
    }
    if (const Node* remove = section.find("remove")) {
        for (const Node* item : list_items(*remove, errors, empty_block)) {
            if (text(*item, errors) && accept(item->text, item->location, item->path))
                edits.remove.push_back(item->text);
        }
    }
}

constexpr Definition request_header_settings[] = {
    {"set", by_name(text_value(), "mapping of header names to literal values"), none,
     "The headers to add or replace in requests to the upstream."},
    {"remove", header_names, none, "The request headers to remove."},
};

constexpr Definition response_header_settings[] = {
    {"set", by_name(text_value(), "mapping of header names to literal values"), none,
     "The headers to add or replace in upstream responses, including replayed ones."},
    {"remove", header_names, none, "The response headers to remove."},
};

constexpr Setting<Route> header_settings[] = {
    {"request", member<&Route::request_headers, read_edits<check_request_edit>>(),
     mapping_of<request_header_settings>(), none, "Changes to the headers of requests to the upstream."},
    {"response", member<&Route::response_headers, read_edits<check_response_edit>>(),
     mapping_of<response_header_settings>(), none, "Changes to the headers of upstream responses."},
};

void check_headers(const Section& section, Diagnostics& errors, const Route&) {
    const Node& node = section.node();
    if (node.kind == Node::Kind::mapping && node.entries.empty()) errors.add(node, empty_block);
}

void read_host(const Node& node, Diagnostics& errors, HostRule& host) {
    const auto value = name(node, errors);
    if (!value) return;
    const std::vector<std::pair<std::string, HostRule::Kind>> keywords{{"preserve", HostRule::Kind::preserve},
                                                                       {"upstream", HostRule::Kind::upstream}};
    for (const auto& [keyword, kind] : keywords) {
        if (*value == keyword) {
            host.kind = kind;
            return;
        }
        // Reject likely misspellings of `preserve` and `upstream`, which would otherwise be sent as the Host header.
        if (edit_distance(base::to_lower(*value), keyword) <= 1) {
            return errors.add(node, "unknown value '{}'; did you mean '{}'?", *value, keyword);
        }
    }
    if (has_invalid_port(*value))
        return errors.add(node, "'{}' has an invalid port; use a port between 1 and 65535", redact_url(*value));
    if (!is_host_with_port(*value)) {
        return errors.add(node, "must be 'preserve', 'upstream' or a host name, not '{}'", redact_url(*value));
    }
    host.kind = HostRule::Kind::name;
    host.name = *value;
}

std::string show_host(const HostRule& host) {
    if (host.kind == HostRule::Kind::name) return host.name;
    return host.kind == HostRule::Kind::preserve ? "preserve" : "upstream";
}

/// Reads a path that consists of literal segments, and returns it without a trailing slash.
std::optional<std::string> literal_path(const Node& node, Diagnostics& errors) {
    auto path = name(node, errors);
    if (!path) return std::nullopt;
    if (!path->starts_with('/') || !is_request_target(*path) || path->find_first_of("?*{}$") != std::string::npos ||
        http::normalize_path(*path) != *path) {
        return errors.reject(node, "'{}' must be a normalized path without patterns or a query, such as /v1",
                             redact_url(*path));
    }
    if (path->ends_with('/')) path->pop_back();
    return path;
}

std::string show_path(const std::string& path) { return path.empty() ? "/" : path; }

constexpr Setting<http::PrefixRewrite> rewrite_settings[] = {
    {"prefix", member<&http::PrefixRewrite::prefix, literal_path, show_path>(), text_value("path"),
     "The leading segments of `match.path` to replace with `rewrite.to`."},
    {"to", member<&http::PrefixRewrite::to, literal_path, show_path>(), text_value("path"),
     "The replacement for `rewrite.prefix`."},
};

constexpr Setting<Route> route_timeout_settings[] = {
    {"response", member<&Route::response_timeout>(), duration(1ms, 24h), described("the upstream's value"),
     "Overrides the upstream's `timeouts.response`."},
    {"body_idle", member<&Route::body_idle>(), duration(1ms, 24h),
     described("5m with an active policy, and 1h without"),
     "The maximum time between two reads of a request or response body."},
};

constexpr Setting<Route> route_limit_settings[] = {
    {"request_body", member<&Route::request_body_limit>(), byte_size(0, tib), described("the server's value"),
     "Overrides `server.limits.request_body` with a lower or higher limit."},
};

void read_retries(const Node& node, Diagnostics& errors, unsigned& retries) {
    if (node.kind != Node::Kind::mapping) return read_value(node, errors, retries);
    errors.add(node, "expected the number of retries; retry conditions are not supported");
}

bool has_wildcard(const std::vector<std::string>& names) { return std::ranges::contains(names, "*"); }

void read_origins(const Node& node, Diagnostics& errors, std::vector<std::string>& origins) {
    for (const Node* item :
         list_items(node, errors, "must contain at least one origin; remove the cors block to disable CORS")) {
        if (!text(*item, errors)) continue;
        if (const auto valid = http::validate_origin(item->text); item->text != "*" && !valid) {
            errors.add(*item, "'{}' {}", redact_url(item->text), valid.error().message);
            continue;
        }
        if (std::ranges::contains(origins, item->text)) errors.add(*item, "is already in this list");
        origins.push_back(item->text);
    }
    if (has_wildcard(origins) && origins.size() > 1) errors.add(node, "'*' cannot be combined with other origins");
}

constexpr Setting<Cors> cors_settings[] = {
    {"allow_origins", member<&Cors::allow_origins, read_origins>(), list_of(text_value(), "list of origins"), required,
     "The origins whose pages may read the route's responses, or `[\"*\"]` for all origins."},
    {"allow_headers", member<&Cors::allow_headers>(), header_names,
     "Additional headers that browsers may send in cross-origin requests."},
    {"expose_headers", member<&Cors::expose_headers>(), header_names,
     "The response headers to expose in addition to `Retry-After`, `Link`, `Location`, `WWW-Authenticate` and "
     "Oncegate's idempotency headers."},
    {"allow_credentials", member<&Cors::allow_credentials>(), boolean,
     "Allows browsers to send cookies and client certificates in cross-origin requests."},
};

/// Rejects `*` in the CORS settings if `allow_credentials` is true, because browsers do not treat `*` as a wildcard in
/// requests with credentials (Fetch standard, "CORS check").
void check_cors(const Section& section, Diagnostics& errors, const Cors& cors) {
    if (!cors.allow_credentials) return;
    if (has_wildcard(cors.allow_origins)) {
        errors.add(section.node(),
                   "allow_origins cannot contain '*' when allow_credentials is true; list the origins explicitly");
    }
    if (has_wildcard(cors.allow_headers) || has_wildcard(cors.expose_headers)) {
        errors.add(section.node(),
                   "allow_headers and expose_headers cannot contain '*' when allow_credentials is true; list the "
                   "headers explicitly");
    }
}

constexpr Setting<Route> route_settings[] = {
    {"name", member<&Route::name>(), text_value("string", name), required,
     "A unique name that identifies the route in logs and metrics."},
    {"match", section<&Route::match, match_settings>("{ path: /** }"), required,
     "The requests that this route handles."},
    {"upstream", text_value(), required, "The name of an entry in `upstreams`."},
    {"authorize", section<&Route::authorize, authorize_table>(), none,
     "Checks every request with an external authorization service."},
    {"jwt", section<&Route::jwt, jwt_table, read_issuer>(), none,
     "Verifies the caller's JSON Web Token so that a claim, such as `sub`, can separate the idempotency keys of "
     "different callers."},
    {"idempotency", mapping_of<policy_table>(), none, "The policy that controls how the route deduplicates requests."},
    {"signature", member<&Route::signature, read_signature>(),
     mapping_of<signature_table>("{ scheme: standard-webhooks, secret_file: FILE }"), none,
     "Requires a valid HMAC signature on every request that matches the route, regardless of its method and of the "
     "policy's `mode`."},
    {"host", member<&Route::host, read_host, show_host>(),
     with_keywords(text_value(), "preserve upstream", "`preserve`, `upstream` or `HOST[:PORT]`"),
     "The `Host` header to send to the upstream."},
    {"forwarding_headers",
     choice<&Route::forwarding_headers, ForwardingHeaders::append, ForwardingHeaders::replace, ForwardingHeaders::off>(
         "true replace false"),
     "Whether Oncegate sets `Via`, `Forwarded`, `traceparent` and the `X-Forwarded-*` headers."},
    {"headers", subsection<header_settings, check_headers>("{ response: { set: { NAME: VALUE } } }"), none,
     "Changes to request and response headers."},
    {"rewrite", section<&Route::rewrite, rewrite_settings>("{ prefix: /billing, to: /v1 }"), none,
     "Replaces the leading segments of the path that is sent to the upstream."},
    {"timeouts", subsection<route_timeout_settings>("{ response: 2m }"), none, "Overrides timeouts for this route."},
    {"limits", subsection<route_limit_settings>("{ request_body: 1MiB }"), none, "Overrides limits for this route."},
    {"upgrade", member<&Route::upgrade>(), boolean, described("only WebSocket"),
     "Allows WebSocket and other protocol upgrades, which Oncegate tunnels to the upstream."},
    {"retries", member<&Route::retries, read_retries>(), integer(0, 10),
     "How many times Oncegate resends a request if the upstream connection breaks or times out before the response "
     "headers arrive."},
    {"cors", section<&Route::cors, cors_settings, check_cors>(), none,
     "Adds `Access-Control-*` headers and `Vary: Origin` to the route's responses, including replays and errors, and "
     "overrides the upstream's CORS headers."},
    {"id", member<&Route::explicit_id>(), text_value("string", name), described("the route's name"),
     "Identifies the route in records, in queued deliveries and in the `scope` component `route`."},
};

/// Returns the HTTP methods that a route's idempotency policy applies to: the methods in `match` other than safe ones
/// such as GET, or POST and PATCH if `match` lists no methods.
std::vector<std::string> enforced_methods(const RouteMatch& match) {
    if (match.methods.empty()) return {"POST", "PATCH"};
    std::vector<std::string> methods = match.methods;
    std::erase_if(methods, http::is_safe_method);
    return methods;
}

/// Reports an `idempotency` value that is a plain name instead of a mapping. The error suggests the correct form,
/// `idempotency: { policy: NAME }` or `idempotency: { preset: NAME }`.
void reject_bare_policy(const Node& node, const NamedPolicies& policies, Diagnostics& errors) {
    const bool is_named_policy = std::ranges::contains(policies, node.text, &NamedPolicies::value_type::first);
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
    // This also applies with `mode: off`, because the route still forwards gRPC calls.
    if (resolved->policy.grpc && route.upstream < context.upstreams.size()) {
        auto& upstream = context.upstreams[route.upstream];
        if (upstream.has_default_tls_protocol) upstream.protocol = base::Protocol::automatic;
    }
    if (resolved->policy.mode != core::Mode::off) {
        if (resolved->policy.grpc) check_grpc_route(node, route, context, errors);
        route.enforced_methods = enforced_methods(route.match);
        if (route.enforced_methods.empty()) {
            errors.add(node,
                       "has no effect because GET, HEAD, OPTIONS and TRACE are never deduplicated, on any route; "
                       "remove the idempotency block, and make the upstream itself detect repeated requests");
        }
    }
    route.policy = std::move(resolved->policy);
    route.policy_values = std::move(resolved->values);
    if (const auto error = context.rules.default_scope_error(route)) errors.add(node, *error);
}

void resolve_upstream(const Node& node, const std::vector<Upstream>& upstreams, Route& route, Diagnostics& errors) {
    if (!name(node, errors)) return;
    const auto found = std::ranges::find(upstreams, node.text, &Upstream::name);
    if (found != upstreams.end() && !found->implicit) {
        route.upstream = static_cast<std::size_t>(found - upstreams.begin());
        return;
    }
    std::vector<std::string> names;
    for (const auto& upstream : upstreams) {
        if (!upstream.implicit) names.push_back(upstream.name);
    }
    errors.add(node, "unknown upstream '{}'{}", node.text, name_hint(node.text, names));
}

/// Reports the forwarding settings that conflict with the route's policy or signature.
void check_against_policy(const Section& section, const Limits& limits, const Route& route, Diagnostics& errors) {
    const bool has_policy = route.policy && route.policy->mode != core::Mode::off;
    if ((has_policy || route.signature) && route.request_body_limit.value_or(0) > limits.spool) {
        errors.add(*section.find("limits")->find("request_body"),
                   "must not exceed server.limits.spool ({}) because this route buffers request bodies",
                   size_text(limits.spool));
    }
    if (!has_policy) return;
    // Removing the key stops a gateway from resending the request. However, a signature can cover the key.
    auto edited = route.signature ? route.request_headers.remove : std::vector<std::string>();
    for (const auto& [name, value] : route.request_headers.set) edited.push_back(name);
    for (const auto& name : edited) {
        if (reads_key_from(route, name)) {
            errors.add(*section.find("headers")->find("request"),
                       "'{}' cannot be modified because it contains the idempotency key", name);
        }
    }
    // After a protocol upgrade the proxy only relays bytes, so it cannot enforce an idempotency policy.
    if (route.upgrade) {
        errors.add(
            *section.find("upgrade"),
            "cannot be enabled on a route with an idempotency policy; use a separate route for upgrade requests");
    }
}

/// Reports the forwarding settings that conflict with `match` or with each other.
void check_forwarding(const Section& section, const Route& route, Diagnostics& errors) {
    const auto pattern = route.match.path.value_or(http::PathPattern()).text();
    if (const Node* rewrite = section.find_valid("rewrite"); rewrite != nullptr && !route.rewrite.apply(pattern))
        errors.add(*rewrite->find("prefix"), "must be the leading segments of match.path ({})", pattern);
    const auto& methods = route.match.methods;
    if (route.retries > 0 && !methods.empty() && std::ranges::none_of(methods, http::is_safe_method)) {
        errors.add(*section.find("retries"),
                   "has no effect because only GET, HEAD and OPTIONS are retried, and match.methods includes "
                   "none of them");
    }
    for (const auto& [name, value] : route.response_headers.set) {
        if (!route.cors || !base::to_lower(name).starts_with("access-control-")) continue;
        errors.add(*section.find("cors"),
                   "conflicts with {} in headers.response.set; remove that header or the cors block", name);
    }
}

/// Returns true if two routes with policies can have the same ID. A stored request names its route only by ID, so at
/// most one of them may deliver such requests, and the requests that the other stored earlier must reach the same
/// upstream.
bool can_share_id(const Route& a, const Route& b) {
    if (!a.policy->completer && !b.policy->completer) return true;
    if (a.policy->delivery == core::Delivery::async || b.policy->delivery == core::Delivery::async) return false;
    return !(a.policy->completer && b.policy->completer) && a.upstream == b.upstream;
}

/// Reports a name or ID that `route` must not share with the earlier route `other`.
void check_unique(const Section& section, const Route& route, const Route& other, Diagnostics& errors) {
    if (other.name == route.name) {
        if (!route.name.empty()) errors.add(*section.find("name"), "duplicate route name '{}'", route.name);
    } else if (other.id() == route.id() && other.policy && route.policy && !can_share_id(route, other)) {
        errors.add(section.node(),
                   "route '{}' also has the id '{}'; to keep this id and its keys, give both routes the same upstream "
                   "and delivery: sync, and only one of them a completer; otherwise, give the new route a unique id, "
                   "and abandon the keys of its paths with store.abandon_keys",
                   other.name, route.id());
    }
}

/// Reads the settings that refer to upstreams and policies, and runs the checks that involve several settings.
void complete_route(const Section& section, const RouteContext& context, Route& route, Diagnostics& errors) {
    if (const Node* upstream = section.find("upstream")) resolve_upstream(*upstream, context.upstreams, route, errors);
    if (const Node* authorize = section.find_valid("authorize"))
        resolve_service(*authorize, context.upstreams, *route.authorize);
    const bool has_auth_errors = (route.authorize && section.has_errors("authorize")) ||
                                 (route.jwt && section.has_errors("jwt")) || section.has_errors("signature");
    const auto errors_before = errors.count();
    if (const Node* policy = section.find("idempotency")) load_policy(*policy, context, route, errors);
    if (!has_auth_errors && errors.count() == errors_before) check_auth(section.node(), route, errors);
    check_against_policy(section, context.limits, route, errors);
    check_forwarding(section, route, errors);
}

bool matches_everything(const RouteMatch& match) {
    return match.host.empty() && match.methods.empty() && match.headers.empty() &&
           (!match.path || match.path->text() == "/**");
}

}  // namespace

constinit const Table<Route> route_table = route_settings;
constinit const Table<Cors> cors_table = cors_settings;

void load_routes(const Node& node, const RouteContext& context, std::vector<Route>& routes, Diagnostics& errors) {
    std::optional<std::string> catch_all;  // Name of the first route that matches all requests.
    std::map<std::string, std::vector<std::size_t>> by_name, by_id;
    const auto errors_before = errors.count();
    for (const Node* item : list_items(node, errors, "must contain at least one route")) {
        Route route;
        Section section(*item, errors);
        section.read(route_settings, route);
        complete_route(section, context, route, errors);
        auto &same_name = by_name[route.name], &same_id = by_id[route.id()];
        for (const auto* others : {&same_name, &same_id}) {
            for (const auto other : *others) check_unique(section, route, routes[other], errors);
        }
        if (same_name.empty()) same_name.push_back(routes.size());
        same_id.push_back(routes.size());
        // A setting with an error can make two routes appear to differ.
        if (errors.count() == errors_before) {
            if (const auto error = context.rules.shared_scope_error(routes, route))
                errors.add(*section.find("idempotency"), *error);
        }
        if (catch_all) {
            errors.add(
                *item,
                "this route is unreachable because the earlier route '{}' matches all requests; reorder the routes",
                *catch_all);
        } else if (section.find_valid("match") != nullptr && matches_everything(route.match)) {
            catch_all = route.name;
        }
        routes.push_back(std::move(route));
    }
}

Result<void, Error> check_request_edit(std::string_view name) {
    if (auto result = check_end_to_end(name); !result) return result;
    const auto known = http::known_field(name);
    if (known.is(FieldTrait::proxy_only)) return Error{"is reserved for use by the proxy"};
    if (known.id == FieldId::host) return Error{"cannot be modified here; use the route's host setting"};
    if (known.id == FieldId::via)
        return Error{"cannot be modified because the proxy uses it to detect forwarding loops"};
    if (known.id == FieldId::expect) return Error{"is handled by the proxy and is never forwarded"};
    return {};
}

bool reads_key_from(const Route& route, std::string_view name) {
    return route.policy && core::is_key_location(route.policy->key, core::KeyLocation::Kind::header, name);
}

}  // namespace oncegate::config
