#include "config/load/auth.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/jwt/verifier.hpp"
#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/format.hpp"
#include "config/load/forwarding.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "http/known_fields.hpp"

namespace oncegate::config {

namespace {

using http::FieldId;
using http::FieldTrait;

bool contains_header(const std::vector<std::string>& names, std::string_view name) {
    return std::ranges::any_of(names, [&](const std::string& other) { return base::iequals(other, name); });
}

/// Reads a single string or a list of strings.
template <class Reader>
std::vector<std::string> string_list(const Node& node, Diagnostics& errors, const Reader& reader) {
    std::vector<std::string> out;
    for (const Node* item : one_or_more(node, errors, "must not be an empty list")) {
        if (auto value = reader(*item, errors)) out.push_back(std::move(*value));
    }
    return out;
}

/// Returns an error if the header `name` is not allowed in `authorize.forward`, the list of headers that are copied
/// from the authorization service's response to the upstream request.
Result<void, Error> check_forwarded_header(std::string_view name) {
    if (http::known_field(name).is(FieldTrait::framing) || base::to_lower(name).starts_with("content-")) {
        return Error{"cannot be forwarded because it describes the body of the authorization response"};
    }
    return check_request_edit(name);
}

/// Returns an error if the header `name` is not allowed in `authorize.headers`, the list of client headers that are
/// sent to the authorization service.
Result<void, Error> check_subrequest_header(std::string_view name) {
    const auto known = http::known_field(name);
    if (known.is(FieldTrait::framing)) return Error{"cannot be sent because authorization requests have no body"};
    if (known.is(FieldTrait::hop_by_hop)) return Error{"cannot be sent because it is a hop-by-hop header"};
    if (known.is(FieldTrait::proxy_only)) return Error{"is reserved for use by the proxy"};
    if (known.id == FieldId::host)
        return Error{"is set from authorize.url; the client's Host header is sent as X-Forwarded-Host"};
    if (known.id == FieldId::expect) return Error{"is handled by the proxy and is never forwarded"};
    return {};
}

std::vector<std::string> read_header_list(const Node& node, Diagnostics& errors,
                                          Result<void, Error> (*check)(std::string_view)) {
    std::vector<std::string> names;
    for (const Node* item : list_items(node, errors)) {
        if (!field_name(*item, errors)) continue;
        const auto result = contains_header(names, item->text) ? Error{"is already in this list"} : check(item->text);
        if (!result) errors.add(*item, "'{}' {}", item->text, result.error().message);
        names.push_back(item->text);
    }
    return names;
}

/// Returns the index of the upstream through which to reach the authorization service at `url`. If an existing upstream
/// has that service as its only server, it is reused with its TLS and pool settings. Otherwise a new upstream named
/// "authorize ORIGIN" is added, with apostrophes appended if that name is taken.
std::size_t find_or_add_upstream(const ServiceUrl& url, milliseconds timeout, std::vector<Upstream>& upstreams) {
    const auto scheme = url.server.is_https() ? "https://" : "http://";
    std::string implicit_name = fmt::format("authorize {}{}", scheme, url.server.authority);
    for (std::size_t i = 0; i < upstreams.size(); ++i) {
        auto& upstream = upstreams[i];
        if (upstream.servers.size() != 1 || upstream.servers.front() != url.server) continue;
        if (upstream.implicit) {
            upstream.timeouts.connect = std::min(upstream.timeouts.connect, timeout);
        }
        return i;
    }
    const auto has_same_name = [&](const Upstream& upstream) { return upstream.name == implicit_name; };
    while (std::ranges::any_of(upstreams, has_same_name)) implicit_name.append("'");
    Upstream service;
    service.name = std::move(implicit_name);
    service.implicit = true;
    service.servers.push_back(url.server);
    service.timeouts.connect = std::min(service.timeouts.connect, timeout);
    upstreams.push_back(std::move(service));
    return upstreams.size() - 1;
}

std::optional<std::string> key_url(const Node& node, Diagnostics& errors) {
    if (node.text.ends_with("/.well-known/openid-configuration"))
        return errors.reject(node, "is a discovery document; omit jwt.keys and set jwt.issuer to the issuer's URL");
    return parse_scalar(node, errors, parse_key_url) ? std::optional(node.text) : std::nullopt;
}

std::optional<std::string> key_file_or_url(const Node& node, Diagnostics& errors) {
    return has_http_scheme(node.text) ? key_url(node, errors) : readable_file(node, errors);
}

std::optional<std::string> discoverable_issuer(const Node& node, Diagnostics& errors) {
    if (has_http_scheme(node.text) && node.text.find('?') == std::string::npos) return key_url(node, errors);
    return errors.reject(node, "must be a URL without a query for OpenID Connect Discovery; otherwise set jwt.keys");
}

std::optional<std::string> algorithm(const Node& node, Diagnostics& errors) {
    auto value = text(node, errors);
    if (!value) return std::nullopt;
    const auto supported = base::token_algorithms();
    if (std::ranges::find(supported, *value) != supported.end()) return value;
    if (base::iequals(*value, "none")) {
        return errors.reject(node, "algorithm 'none' is not allowed because anyone can forge an unsigned token");
    }
    for (const auto& name : supported) {
        if (!base::iequals(*value, name)) continue;
        return errors.reject(node, "unknown algorithm '{}'; did you mean '{}'?", *value, name);
    }
    return errors.reject(node, "unknown algorithm '{}'; expected one of {}", *value,
                         fmt::to_string(fmt::join(supported, ", ")));
}

/// Reports an error if the policy's scope or fingerprint uses a header that is also listed in `authorize.forward`. The
/// policy would read the value that the client sent, not the value from the authorization service, so a client could
/// forge the header to access another client's records.
void check_overridden_headers(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors) {
    if (!route.authorize) return;
    const auto overridden = [&](const std::string& name) { return contains_header(route.authorize->forward, name); };
    for (const auto& part : resolved.policy.scope) {
        if (part.kind != core::ScopePart::Kind::header || !overridden(part.name)) continue;
        errors.add(resolved.node_for("scope"),
                   "header:{} reads the value sent by the client, not the value set by authorize.forward; use auth:{}",
                   part.name, part.name);
    }
    for (const auto& part : resolved.policy.fingerprint.include) {
        const bool is_explicit = resolved.is_explicit("fingerprint.include");
        if (part.kind != core::FingerprintPart::Kind::header || !is_explicit || !overridden(part.name)) continue;
        errors.add(resolved.node_for("fingerprint.include"),
                   "header:{} reads the value sent by the client, not the value set by authorize.forward; remove it "
                   "from this list",
                   part.name);
    }
}

}  // namespace

void load_authorize(const Node& node, std::vector<Upstream>& upstreams, Route& route, Diagnostics& errors) {
    Section section(node, errors);
    const auto errors_before = errors.count();
    Authorize authorize;
    std::optional<ServiceUrl> url;
    if (const Node* url_node = section.find("url")) url = parse_scalar(*url_node, errors, parse_service_url);
    if (const Node* names = section.find("headers")) {
        authorize.all_headers = false;
        authorize.headers = read_header_list(*names, errors, check_subrequest_header);
    }
    if (const Node* names = section.find("forward"))
        authorize.forward = read_header_list(*names, errors, check_forwarded_header);
    section.read("timeout", authorize.timeout, Duration{});
    section.finish();
    if (url && errors.count() == errors_before) {
        authorize.target = url->target;
        authorize.upstream = find_or_add_upstream(*url, authorize.timeout, upstreams);
    }
    route.authorize = std::move(authorize);
}

void load_jwt(const Node& node, Route& route, Diagnostics& errors) {
    Section section(node, errors);
    Jwt& jwt = route.jwt.emplace();
    const Node* keys = section.find("keys");
    const Node* issuer = section.find("issuer");
    if (keys != nullptr) {
        jwt.keys = string_list(*keys, errors, key_file_or_url);
        if (issuer != nullptr) jwt.issuer = string_list(*issuer, errors, name);
    } else if (issuer != nullptr) {
        jwt.issuer = string_list(*issuer, errors, discoverable_issuer);
    } else {
        errors.add(node, "requires 'keys', or 'issuer' for OpenID Connect Discovery");
    }
    if (const Node* audience = section.find("audience")) jwt.audience = string_list(*audience, errors, name);
    if (const Node* names = section.find("algorithms")) jwt.algorithms = string_list(*names, errors, algorithm);
    section.read("header", jwt.header, field_name);
    section.read("ca", jwt.ca, readable_file);
    section.read("refresh", jwt.refresh, Duration{});
    section.finish();
}

void check_auth(const Node& node, const Route& route, Diagnostics& errors) {
    if (const Node* forward = route.authorize ? node.find("authorize")->find("forward") : nullptr) {
        for (const auto& item : forward->items) {
            if (find_key_header(route, item.text) == nullptr) continue;
            errors.add(item, "'{}' cannot be overwritten because it contains the idempotency key", item.text);
        }
    }
    if (route.jwt && !(route.policy && has_kind(route.policy->scope, core::ScopePart::Kind::jwt))) {
        errors.add(*node.find("jwt"), "has no effect unless the route's idempotency.scope includes jwt:CLAIM");
    }
}

void check_scope_sources(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors) {
    check_overridden_headers(resolved, route, errors);
    const auto is_issuer = [](const core::ScopePart& part) {
        return part.kind == core::ScopePart::Kind::jwt && part.name == "iss";
    };
    if (route.jwt && route.jwt->keys.empty() && route.jwt->issuer.size() > 1 &&
        std::ranges::none_of(resolved.policy.scope, is_issuer)) {
        errors.add(resolved.node_for("scope"), "must include jwt:iss because two issuers can use the same subject");
    }
    for (const auto& label : resolved.policy.record.labels) {
        if (label.source != core::LabelRule::Source::jwt || route.jwt) continue;
        errors.add(
            resolved.node_for("record.labels"),
            "jwt:{} requires token verification; add jwt: {{ keys: FILE }} to route '{}' and a claim to its scope",
            label.location.name, route.name);
    }
    for (const auto& part : resolved.policy.scope) {
        const std::string label = part_name(part);
        if (part.kind == core::ScopePart::Kind::jwt && !route.jwt) {
            errors.add(resolved.node_for("scope"),
                       "{} requires token verification; add jwt: {{ keys: FILE }} to route '{}'", label, route.name);
        }
        if (part.kind == core::ScopePart::Kind::auth && !route.authorize) {
            errors.add(resolved.node_for("scope"),
                       "{} requires an authorization service; add authorize: {{ url: URL }} to route '{}'", label,
                       route.name);
        }
    }
}

}  // namespace oncegate::config
