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

/// A single text or a list of them.
template <class Reader>
std::vector<std::string> string_list(const Node& node, Diagnostics& errors, const Reader& reader) {
    std::vector<std::string> out;
    for (const Node* item : one_or_more(node, errors, "must name at least one; leave the key out for the default")) {
        if (auto one = reader(*item, errors)) out.push_back(std::move(*one));
    }
    return out;
}

/// Checks a header that `authorize.forward` copies from the service's response to the request.
Result<void, Error> check_forwarded_header(std::string_view name) {
    if (http::known_field(name).is(FieldTrait::framing) || base::to_lower(name).starts_with("content-")) {
        return Error{"describes the content of the service's own answer"};
    }
    return check_request_edit(name);
}

/// Checks a client header that `authorize.headers` sends to the service.
Result<void, Error> check_subrequest_header(std::string_view name) {
    const auto known = http::known_field(name);
    if (known.is(FieldTrait::framing)) return Error{"is not sent: the service is asked without content"};
    if (known.is(FieldTrait::hop_by_hop)) return Error{"is of one connection and never passed on"};
    if (known.is(FieldTrait::proxy_only)) return Error{"is only for the proxy to send"};
    if (known.id == FieldId::host) return Error{"is the service's own; the client's is sent as X-Forwarded-Host"};
    if (known.id == FieldId::expect) return Error{"is answered by the proxy and not passed on"};
    return {};
}

std::vector<std::string> fields(const Node& node, Diagnostics& errors, Result<void, Error> (*check)(std::string_view)) {
    std::vector<std::string> names;
    for (const Node* item : items_of(node, errors)) {
        if (!field_name(*item, errors)) continue;
        const auto result = contains_header(names, item->text) ? Error{"is already in this list"} : check(item->text);
        if (!result) errors.add(*item, "'{}' {}", item->text, result.error().message);
        names.push_back(item->text);
    }
    return names;
}

/// The upstream that has this server alone, with its TLS and pool settings; made when there is none. A name that is
/// taken grows until it is not.
std::size_t upstream_of(const ServiceUrl& url, milliseconds timeout, std::vector<Upstream>& upstreams) {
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
    const auto taken = [&](const Upstream& upstream) { return upstream.name == implicit_name; };
    while (std::ranges::any_of(upstreams, taken)) implicit_name.append("'");
    Upstream added;
    added.name = std::move(implicit_name);
    added.implicit = true;
    added.servers.push_back(url.server);
    added.timeouts.connect = std::min(added.timeouts.connect, timeout);
    upstreams.push_back(std::move(added));
    return upstreams.size() - 1;
}

std::optional<std::string> key_file(const Node& node, Diagnostics& errors) {
    if (!has_http_scheme(node.text)) return readable_file(node, errors);
    return errors.reject(node, "'{}' is not fetched; write it to a file: it is read again when it changes", node.text);
}

std::optional<std::string> algorithm(const Node& node, Diagnostics& errors) {
    auto written = text(node, errors);
    if (!written) return std::nullopt;
    const auto known = base::token_algorithms();
    if (std::ranges::find(known, *written) != known.end()) return written;
    if (base::iequals(*written, "none")) {
        return errors.reject(node, "'none' is no signature: everybody could write such a token");
    }
    for (const auto& name : known) {
        if (!base::iequals(*written, name)) continue;
        return errors.reject(node, "'{}' is not known; write {}", *written, name);
    }
    return errors.reject(node, "'{}' is not known; expected some of {}", *written,
                         fmt::to_string(fmt::join(known, ", ")));
}

/// What the service's answer replaces on the way is still the client's own word here: it would be believed for the
/// scope of somebody else.
void check_overridden_headers(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors) {
    if (!route.authorize) return;
    const auto overridden = [&](const std::string& name) { return contains_header(route.authorize->forward, name); };
    for (const auto& part : resolved.policy.scope) {
        if (part.kind != core::ScopePart::Kind::header || !overridden(part.name)) continue;
        errors.add(resolved.node_for("scope"),
                   "header:{} is what the client sends, and authorize.forward replaces it; write auth:{}", part.name,
                   part.name);
    }
    for (const auto& part : resolved.policy.fingerprint.include) {
        const bool written = resolved.is_explicit("fingerprint.include");
        if (part.kind != core::FingerprintPart::Kind::header || !written || !overridden(part.name)) continue;
        errors.add(resolved.node_for("fingerprint.include"),
                   "header:{} is what the client sends, and authorize.forward replaces it on the way", part.name);
    }
}

}  // namespace

void load_authorize(const Node& node, std::vector<Upstream>& upstreams, Route& route, Diagnostics& errors) {
    Section section(node, errors);
    const auto before = errors.count();
    Authorize authorize;
    std::optional<ServiceUrl> url;
    if (const Node* written = section.required("url")) url = parse_scalar(*written, errors, parse_service_url);
    if (const Node* names = section.optional("headers")) {
        authorize.all_headers = false;
        authorize.headers = fields(*names, errors, check_subrequest_header);
    }
    if (const Node* names = section.optional("forward"))
        authorize.forward = fields(*names, errors, check_forwarded_header);
    section.read("timeout", authorize.timeout, Duration{milliseconds(1), std::chrono::hours(1)});
    section.finish();
    if (url && errors.count() == before) {
        authorize.target = url->target;
        authorize.upstream = upstream_of(*url, authorize.timeout, upstreams);
    }
    route.authorize = std::move(authorize);
}

void load_jwt(const Node& node, Route& route, Diagnostics& errors) {
    Section section(node, errors);
    Jwt& jwt = route.jwt.emplace();
    if (const Node* keys = section.required("keys")) jwt.keys = string_list(*keys, errors, key_file);
    if (const Node* issuer = section.optional("issuer")) jwt.issuer = string_list(*issuer, errors, name);
    if (const Node* audience = section.optional("audience")) jwt.audience = string_list(*audience, errors, name);
    if (const Node* names = section.optional("algorithms")) jwt.algorithms = string_list(*names, errors, algorithm);
    section.read("header", jwt.header, field_name);
    section.finish();
}

void check_auth(const Node& node, const Route& route, Diagnostics& errors) {
    if (const Node* forward = route.authorize ? node.find("authorize")->find("forward") : nullptr) {
        for (const auto& item : forward->items) {
            if (find_key_header(route, item.text) == nullptr) continue;
            errors.add(item, "'{}' carries the key, which stays as it came", item.text);
        }
    }
    if (route.jwt && !(route.policy && has_kind(route.policy->scope, core::ScopePart::Kind::jwt))) {
        errors.add(*node.find("jwt"), "has no effect: no scope: jwt:CLAIM of this route reads the token");
    }
}

void check_scope_sources(const ResolvedPolicy& resolved, const Route& route, Diagnostics& errors) {
    check_overridden_headers(resolved, route, errors);
    for (const auto& part : resolved.policy.scope) {
        const std::string written = part_name(part);
        if (part.kind == core::ScopePart::Kind::jwt && !route.jwt) {
            errors.add(resolved.node_for("scope"),
                       "{} needs jwt: {{ keys: FILE }} on route '{}', which verifies the token", written, route.name);
        }
        if (part.kind == core::ScopePart::Kind::auth && !route.authorize) {
            errors.add(resolved.node_for("scope"),
                       "{} needs authorize: {{ url: URL }} on route '{}', whose answer it reads", written, route.name);
        }
    }
}

}  // namespace oncegate::config
