// A route's `authorize` and `jwt` blocks. The loader checks that JWT key files are readable but does not parse them.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/jwt/verifier.hpp"
#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/load/sections.hpp"
#include "config/policy/settings.hpp"
#include "core/credentials/name_use.hpp"
#include "http/known_fields.hpp"

namespace oncegate::config {

namespace {

using namespace std::chrono_literals;
using http::FieldId;
using http::FieldTrait;

bool contains_header(const std::vector<std::string>& names, std::string_view name) {
    return std::ranges::any_of(names, [&](const std::string& other) { return base::iequals(other, name); });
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

void read_sent_headers(const Node& node, Diagnostics& errors, Authorize& authorize) {
    authorize.all_headers = false;
    authorize.headers = read_header_list(node, errors, check_subrequest_header);
}

std::optional<core::KeyLocation> read_forwarded_source(const Node& node, Diagnostics& errors) {
    const auto source = text(node, errors);
    if (!source) return std::nullopt;
    if (source->starts_with("json:") || source->starts_with("header:")) return key_location(node, errors);
    return errors.reject(node, "'{}' is not a valid source; use json:/POINTER or header:NAME", *source);
}

void read_forwarded_headers(const Node& node, Diagnostics& errors, Authorize& authorize) {
    if (node.kind != Node::Kind::mapping) {
        authorize.forward = read_header_list(node, errors, check_forwarded_header);
        return;
    }
    for (const auto& entry : node.entries) {
        auto allowed = check_forwarded_header(entry.key);
        if (!base::is_token(entry.key)) allowed = Error{"is not a valid header name"};
        if (contains_header(authorize.forward, entry.key)) allowed = Error{"is already in this mapping"};
        if (!allowed) errors.add(entry.value, "'{}' {}", entry.key, allowed.error().message);
        auto source = read_forwarded_source(entry.value, errors);
        if (!source) continue;
        authorize.forward.push_back(entry.key);
        authorize.sources.push_back(std::move(*source));
    }
}

void read_service_url(const Node& node, Diagnostics& errors, std::string& target) {
    if (const auto url = parse_scalar(node, errors, parse_service_url)) target = url->target;
}

constexpr Setting<Authorize> authorize_settings[] = {
    {"url", member<&Authorize::target, read_service_url>(), text_value("HTTP or HTTPS URL"), required,
     "The URL of the authorization service, which Oncegate requests with `GET`."},
    {"headers", member<&Authorize::headers, read_sent_headers>(), header_names, described("all eligible headers"),
     "The request headers to send to the service."},
    {"forward", member<&Authorize::forward, read_forwarded_headers>(),
     collection(ValueType::Shape::list_or_by_name, header_name,
                "list of header names, or mapping of header names to sources"),
     "The values to copy from the authorization service's response to headers of the upstream request."},
};

/// Returns the index of the upstream through which to reach the authorization service at `url`. If an existing upstream
/// has that service as its only server, it is reused with its TLS and pool settings. Otherwise a new upstream named
/// "authorize ORIGIN" is added, with apostrophes appended if that name is taken.
std::size_t find_or_add_upstream(const ServiceUrl& url, std::vector<Upstream>& upstreams) {
    const auto scheme = url.server.is_https() ? "https://" : "http://";
    std::string implicit_name = fmt::format("authorize {}{}", scheme, url.server.authority);
    for (std::size_t i = 0; i < upstreams.size(); ++i) {
        if (upstreams[i].servers.size() == 1 && upstreams[i].servers.front() == url.server) return i;
    }
    const auto has_same_name = [&](const Upstream& upstream) { return upstream.name == implicit_name; };
    while (std::ranges::any_of(upstreams, has_same_name)) implicit_name.append("'");
    Upstream service;
    service.name = std::move(implicit_name);
    service.implicit = true;
    service.max_connections = 256;  // The service has no streams, and a larger pool would reserve file descriptors.
    service.servers.push_back(url.server);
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
    if (has_http_scheme(node.text) && !node.text.contains('?')) return key_url(node, errors);
    return errors.reject(node, "must be a URL without a query for OpenID Connect Discovery; otherwise set jwt.keys");
}

std::optional<std::string> algorithm(const Node& node, Diagnostics& errors) {
    auto value = text(node, errors);
    if (!value) return std::nullopt;
    const auto supported = base::token_algorithms();
    if (std::ranges::contains(supported, *value)) return value;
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

constexpr Setting<Jwt> jwt_settings[] = {
    {"keys", member<&Jwt::keys>(), single_or_list(text_value("", key_file_or_url), "file path, URL or list of them"),
     described("discovered from `jwt.issuer`"), "The keys for verifying token signatures."},
    {"issuer", Access<Jwt>{nullptr, show_member<&Jwt::issuer, nullptr>}, single_or_list(text_value(), "string or list"),
     described("any issuer"), "The accepted values of `iss`."},
    {"audience", member<&Jwt::audience>(), single_or_list(text_value("", name), "string or list"),
     described("any audience"), "The accepted values of `aud`."},
    {"algorithms", member<&Jwt::algorithms>(),
     single_or_list(one_of(base::token_algorithms, algorithm), "{}, or a list of them"),
     described("all algorithms that match the keys"),
     "The accepted signature algorithms, where `EdDSA` means Ed25519."},
    {"header", member<&Jwt::header>(), header_name, "The header that carries the token."},
    {"ca", member<&Jwt::ca>(), nullable(file_path), described("the system trust store"),
     "A PEM file of the CAs that are trusted when keys are fetched."},
    {"refresh", member<&Jwt::refresh>(), duration(1s, 24h),
     "The interval at which Oncegate fetches keys again and drops those that the provider has withdrawn."},
};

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

/// Reports the entries of `parts`, the value of `setting`, that the route cannot verify.
void check_verified_parts(const ResolvedPolicy& resolved, const char* setting,
                          const std::vector<core::ScopePart>& parts, const Route& route, Diagnostics& errors) {
    if (route.jwt && route.jwt->keys.empty() && route.jwt->issuer.size() > 1 &&
        has_kind(parts, core::ScopePart::Kind::jwt) && std::ranges::none_of(parts, core::is_issuer_part)) {
        errors.add(resolved.node_for(setting), "must include jwt:iss because two issuers can use the same subject");
    }
    for (const auto& part : parts) {
        const std::string label = part_name(part);
        if (part.kind == core::ScopePart::Kind::jwt && !route.jwt) {
            errors.add(resolved.node_for(setting),
                       "{} requires token verification; add jwt: {{ keys: FILE }} to route '{}'", label, route.name);
        }
        if (part.kind == core::ScopePart::Kind::auth && !route.authorize) {
            errors.add(resolved.node_for(setting),
                       "{} requires an authorization service; add authorize: {{ url: URL }} to route '{}'", label,
                       route.name);
        }
    }
}

/// Reports a route on which an identity lookup would make all clients one user, or could tell none apart.
void check_identity_lookup(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors) {
    const auto& policy = resolved.policy;
    if (!policy.credentials.lookup) return;
    const auto is_token = [](std::string_view name) { return base::cgi_name_equals(name, "Authorization"); };
    const auto& edits = route.request_headers;
    const bool is_edited = std::ranges::any_of(edits.remove, is_token) ||
                           std::ranges::any_of(edits.set, [&](const auto& field) { return is_token(field.first); });
    const auto& node = resolved.node_for("credentials.identity");
    if (is_edited || (route.authorize && std::ranges::any_of(route.authorize->forward, is_token))) {
        errors.add(node,
                   "cannot look up the user, because {} of route '{}' replaces or removes the client's Authorization",
                   is_edited ? "headers.request" : "authorize.forward", route.name);
    }
    const auto filter = core::binding_filter(policy, core::CredentialSet::recognized);
    if (!core::use_of(filter, core::CredentialKind::header, "Authorization").in_operation_id)
        errors.add(node, "has no effect, because route '{}' ignores Authorization; see credentials.ignore", route.name);
}

}  // namespace

constinit const Table<Authorize> authorize_table = authorize_settings;
constinit const Table<Jwt> jwt_table = jwt_settings;

void read_issuer(const Section& section, Diagnostics& errors, Jwt& jwt) {
    const bool has_keys = section.find("keys") != nullptr;
    if (const Node* issuer = section.find("issuer")) {
        jwt.issuer = text_list(*issuer, errors, has_keys ? name : discoverable_issuer);
    } else if (!has_keys) {
        errors.add(section.node(), "requires 'keys', or 'issuer' for OpenID Connect Discovery");
    }
}

void resolve_service(const Node& node, std::vector<Upstream>& upstreams, Authorize& authorize) {
    authorize.upstream = find_or_add_upstream(*parse_service_url(node.find("url")->text), upstreams);
}

void check_auth(const Node& node, const Route& route, Diagnostics& errors) {
    if (const Node* forward = route.authorize ? node.find("authorize")->find("forward") : nullptr) {
        for (const auto& item : forward->items) {
            if (!reads_key_from(route, item.text)) continue;
            errors.add(item, "'{}' cannot be overwritten because it contains the idempotency key", item.text);
        }
        for (const auto& entry : forward->entries) {
            if (!reads_key_from(route, entry.key)) continue;
            errors.add(entry.value, "'{}' cannot be overwritten because it contains the idempotency key", entry.key);
        }
    }
    constexpr auto claim = core::ScopePart::Kind::jwt;
    const auto& policy = route.policy;
    if (route.jwt &&
        !(policy && (has_kind(policy->scope, claim) || has_kind(policy->credentials.verified_by, claim)))) {
        errors.add(
            *node.find("jwt"),
            "has no effect unless the route's idempotency.scope includes jwt:CLAIM, or credentials.identity does");
    }
}

void check_scope_sources(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors) {
    const auto& policy = resolved.policy;
    check_overridden_headers(resolved, route, errors);
    check_identity_lookup(resolved, route, errors);
    for (const auto& label : policy.record.labels) {
        if (label.source == core::LabelRule::Source::jwt && !route.jwt) {
            errors.add(
                resolved.node_for("record.labels"),
                "jwt:{} requires token verification; add jwt: {{ keys: FILE }} to route '{}' and a claim to its scope",
                label.location.name, route.name);
        }
        if (label.source == core::LabelRule::Source::auth && !route.authorize) {
            errors.add(resolved.node_for("record.labels"),
                       "auth:{} requires an authorization service; add authorize: {{ url: URL }} to route '{}'",
                       label.location.name, route.name);
        }
    }
    check_verified_parts(resolved, "scope", policy.scope, route, errors);
    check_verified_parts(resolved, "credentials.identity", policy.credentials.verified_by, route, errors);
    // Such a route takes no guards, so a new token would not find the record of a key that is not random.
    if (policy.credentials.verifies_callers() && policy.credentials.for_events &&
        has_kind(policy.scope, core::ScopePart::Kind::caller)) {
        errors.add(resolved.node_for("credentials.identity"),
                   "cannot recognize a new token on a route that receives events; replace "
                   "caller in the scope with these values");
    }
}

}  // namespace oncegate::config
