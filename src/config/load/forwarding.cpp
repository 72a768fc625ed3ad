#include "config/load/forwarding.hpp"

#include <algorithm>
#include <array>
#include <set>

#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "http/known_fields.hpp"
#include "http/routing/cors.hpp"
#include "http/target.hpp"

namespace oncegate::config {

namespace {

using http::FieldId;
using http::FieldTrait;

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

/// Returns true if the text has the form of an nginx variable name, such as `remote_addr`.
bool is_nginx_name(std::string_view text) {
    return !text.empty() && text.front() >= 'a' && text.front() <= 'z' &&
           std::all_of(text.begin(), text.end(),
                       [](char c) { return (c >= 'a' && c <= 'z') || base::is_digit(c) || c == '_'; });
}

/// Returns true if a configured value appears to contain an nginx variable. A value that consists only of `$name`
/// always counts. Within longer text only well-known variable names count, because `$` could be a currency sign.
bool contains_nginx_variable(std::string_view value) {
    constexpr std::array<std::string_view, 14> prefixes{"host",    "http_",  "remote_", "scheme",    "request",
                                                        "server_", "proxy_", "ssl_",    "upstream_", "arg_",
                                                        "cookie_", "uri",    "realip_", "time_"};
    for (auto position = value.find('$'); position != std::string_view::npos;
         position = value.find('$', position + 1)) {
        auto name = value.substr(position + 1);
        if (name.starts_with('{')) name.remove_prefix(1);
        if (std::any_of(prefixes.begin(), prefixes.end(), [&](auto prefix) { return name.starts_with(prefix); }))
            return true;
    }
    return value.starts_with('$') && is_nginx_name(value.substr(1));
}

/// Detects an Envoy variable such as `%PROTOCOL%` or `%REQ(X-A)%`. Does not match percent-encoding such as `%E2%80%`.
bool contains_envoy_variable(std::string_view value) {
    for (auto position = value.find('%'); position != std::string_view::npos;
         position = value.find('%', position + 1)) {
        std::size_t end = position + 1;
        while (end < value.size() && ((value[end] >= 'A' && value[end] <= 'Z') || value[end] == '_')) ++end;
        if (end - position - 1 < 3) continue;
        if (end < value.size() && value[end] == '(') end = std::min(value.find(')', end), value.size() - 1) + 1;
        if (end < value.size() && value[end] == '%') return true;
    }
    return false;
}

/// Returns true if `value` appears to contain a variable copied from an nginx, Envoy or HAProxy configuration. Oncegate
/// does not expand such variables, so it would send their names as literal text.
bool contains_variable(std::string_view value) {
    return contains_nginx_variable(value) || contains_envoy_variable(value) ||
           value.find("%[") != std::string_view::npos;
}

/// Validates a header value (RFC 9110, section 5.5). Surrounding whitespace is rejected because recipients strip it.
bool is_field_value(std::string_view value) {
    const bool printable = std::ranges::all_of(value, [](char c) {
        const auto byte = static_cast<unsigned char>(c);
        return c == '\t' || (byte >= 0x20 && byte != 0x7f);
    });
    return printable && base::trim_ows(value).size() == value.size();
}

constexpr const char* variables_unsupported =
    "appears to contain an nginx, Envoy or HAProxy variable, which is not supported";

/// Returns a suffix for the error about an unsupported variable. If `value` refers to the client's address (as in
/// nginx's `$remote_addr`), the suffix points out X-Forwarded-For. Otherwise it is empty.
std::string client_hint(std::string_view value) {
    const bool is_client_address =
        value.find("remote_addr") != std::string_view::npos || value.find("forwarded_for") != std::string_view::npos ||
        value.find("REMOTE_ADDRESS") != std::string_view::npos || value.find("[src]") != value.npos;
    return is_client_address ? "; the client address is already sent in X-Forwarded-For" : "";
}

constexpr std::string_view empty_block = "must not be empty; add an entry or remove the key";

/// Reads the `set` and `remove` settings that modify either the request headers or the response headers of a route.
/// Reports a header name that `check` rejects or that appears more than once.
http::HeaderEdits read_edits(const Node& node, Diagnostics& errors, Result<void, Error> (*check)(std::string_view)) {
    std::set<std::string> seen;
    const auto accept = [&](const std::string& name, SourceLocation location, const std::string& path) {
        auto result = check(name);
        if (!seen.insert(base::to_lower(name)).second)
            result =
                Error{"is listed more than once; a header can appear only once across the 'set' and 'remove' settings"};
        if (name.find('*') != std::string::npos)
            result = Error{"contains a wildcard, which is not supported; list each header by name"};
        if (!base::is_token(name)) result = Error{"is not a valid header name"};
        if (!result) errors.add(location, "{}: '{}' {}", path, name, result.error().message);
        return result.has_value();
    };
    http::HeaderEdits edits;
    Section section(node, errors);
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
            if (contains_variable(value.text)) {
                errors.add(value, "'{}' {}{}", value.text, variables_unsupported, client_hint(value.text));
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
    section.finish();
    return edits;
}

bool has_active_policy(const Route& route) { return route.policy && route.policy->mode != core::Mode::off; }

void load_headers(const Node& node, Route& route, Diagnostics& errors) {
    Section section(node, errors, "{ response: { set: { NAME: VALUE } } }");
    if (node.kind == Node::Kind::mapping && node.entries.empty()) errors.add(node, empty_block);
    if (const Node* edits = section.find("request")) {
        route.request_headers = read_edits(*edits, errors, check_request_edit);
        auto edited = route.request_headers.remove;
        for (const auto& [name, value] : route.request_headers.set) edited.push_back(name);
        for (const auto& name : edited) {
            const auto* key = has_active_policy(route) ? find_key_header(route, name) : nullptr;
            if (key) errors.add(*edits, "'{}' cannot be modified because it contains the idempotency key", key->name);
        }
    }
    if (const Node* edits = section.find("response")) {
        route.response_headers = read_edits(*edits, errors, check_response_edit);
    }
    section.finish();
}

void load_host(const Node& node, HostRule& host, Diagnostics& errors) {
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
    if (contains_variable(*value)) {
        return errors.add(node, "'{}' {}; use 'host: preserve' to forward the client's Host header", redact_url(*value),
                          variables_unsupported);
    }
    if (has_invalid_port(*value))
        return errors.add(node, "'{}' has an invalid port; use a port between 1 and 65535", redact_url(*value));
    if (!is_host_with_port(*value)) {
        return errors.add(node, "must be 'preserve', 'upstream' or a host name, not '{}'", redact_url(*value));
    }
    host.kind = HostRule::Kind::name;
    host.name = *value;
}

/// Reads a path that consists of literal segments, and returns it without a trailing slash.
std::optional<std::string> literal_path(const Node& node, Diagnostics& errors) {
    auto path = name(node, errors);
    if (!path) return std::nullopt;
    if (!path->starts_with('/') || !is_request_target(*path) || path->find_first_of("?*{}$") != std::string::npos ||
        http::normalise_path(*path) != *path) {
        return errors.reject(node, "'{}' must be a normalized path without patterns or a query, such as /v1",
                             redact_url(*path));
    }
    if (path->ends_with('/')) path->pop_back();
    return path;
}

void load_rewrite(const Node& node, Route& route, Diagnostics& errors) {
    const auto errors_before = errors.count();
    Section section(node, errors, "{ prefix: /billing, to: /v1 }");
    section.read("prefix", route.rewrite.prefix, literal_path);
    section.read("to", route.rewrite.to, literal_path);
    section.finish();
    if (errors.count() != errors_before) return;
    const auto pattern = route.match.path.value_or(http::PathPattern()).text();
    if (!route.rewrite.apply(pattern))
        errors.add(*node.find("prefix"), "must be the leading segments of match.path ({})", pattern);
}

void load_route_timeouts(const Node& node, Route& route, Diagnostics& errors) {
    Section section(node, errors, "{ response: 2m }");
    section.read("response", route.response_timeout, Duration{});
    section.read("body_idle", route.body_idle, Duration{});
    section.finish();
}

void load_route_limits(const Node& node, const Limits& server_limits, Route& route, Diagnostics& errors) {
    Section section(node, errors, "{ request_body: 1MiB }");
    section.read("request_body", route.request_body_limit, Size{});
    section.finish();
    const bool buffers_bodies = has_active_policy(route) || route.signature;
    if (buffers_bodies && route.request_body_limit.value_or(0) > server_limits.spool) {
        errors.add(*node.find("request_body"),
                   "must not exceed server.limits.spool ({}) because this route buffers request bodies",
                   size_text(server_limits.spool));
    }
}

bool has_wildcard(const std::vector<std::string>& names) { return std::ranges::find(names, "*") != names.end(); }

/// Rejects `*` in the CORS settings if `allow_credentials` is true, because browsers do not treat `*` as a wildcard in
/// requests with credentials (Fetch standard, "CORS check").
void check_credentials(const Node& node, const Cors& cors, Diagnostics& errors) {
    if (!cors.allow_credentials) return;
    if (has_wildcard(cors.allow_origins)) {
        errors.add(node,
                   "allow_origins cannot contain '*' when allow_credentials is true; list the origins explicitly");
    }
    if (has_wildcard(cors.allow_headers) || has_wildcard(cors.expose_headers)) {
        errors.add(node,
                   "allow_headers and expose_headers cannot contain '*' when allow_credentials is true; list the "
                   "headers explicitly");
    }
}

void load_origins(const Node& node, std::vector<std::string>& origins, Diagnostics& errors) {
    for (const Node* item :
         list_items(node, errors, "must contain at least one origin; remove the cors block to disable CORS")) {
        if (!text(*item, errors)) continue;
        if (const auto valid = http::validate_origin(item->text); item->text != "*" && !valid) {
            errors.add(*item, "'{}' {}", redact_url(item->text), valid.error().message);
            continue;
        }
        if (std::ranges::count(origins, item->text) > 0) errors.add(*item, "is already in this list");
        origins.push_back(item->text);
    }
    if (has_wildcard(origins) && origins.size() > 1) errors.add(node, "'*' cannot be combined with other origins");
}

void load_retries(const Node& node, Route& route, Diagnostics& errors) {
    if (node.kind == Node::Kind::mapping) {
        return errors.add(node, "expected the number of retries; retry conditions are not supported");
    }
    route.retries = static_cast<unsigned>(Integer{}(node, errors).value_or(0));
    if (route.retries > 0 && !route.match.methods.empty() &&
        std::ranges::none_of(route.match.methods, http::is_safe_method)) {
        errors.add(node,
                   "has no effect because only GET, HEAD, OPTIONS and TRACE are retried, and match.methods includes "
                   "none of them");
    }
}

void load_cors(const Node& node, Route& route, Diagnostics& errors) {
    Cors& cors = route.cors.emplace();
    Section section(node, errors);
    if (const Node* origins = section.find("allow_origins")) load_origins(*origins, cors.allow_origins, errors);
    section.read("allow_headers", cors.allow_headers, field_names);
    section.read("expose_headers", cors.expose_headers, field_names);
    section.read("allow_credentials", cors.allow_credentials, flag);
    section.read("max_age", cors.max_age, Duration{});
    section.finish();
    check_credentials(node, cors, errors);
    for (const auto& [name, value] : route.response_headers.set) {
        if (!base::to_lower(name).starts_with("access-control-")) continue;
        errors.add(node, "conflicts with {} in headers.response.set; remove that header or the cors block", name);
    }
}

}  // namespace

void load_forwarding(Section& section, const Limits& server_limits, Route& route, Diagnostics& errors) {
    if (const Node* host = section.find("host")) load_host(*host, route.host, errors);
    section.read("forwarding_headers", route.forwarding_headers, flag);
    if (const Node* headers = section.find("headers")) load_headers(*headers, route, errors);
    if (const Node* rewrite = section.find("rewrite")) load_rewrite(*rewrite, route, errors);
    if (const Node* timeouts = section.find("timeouts")) load_route_timeouts(*timeouts, route, errors);
    if (const Node* limits = section.find("limits")) load_route_limits(*limits, server_limits, route, errors);
    if (const Node* upgrade = section.find("upgrade")) {
        route.upgrade = flag(*upgrade, errors).value_or(false);
        // After a protocol upgrade the proxy only relays bytes, so it cannot enforce an idempotency policy.
        if (route.upgrade && has_active_policy(route)) {
            errors.add(
                *upgrade,
                "cannot be enabled on a route with an idempotency policy; use a separate route for upgrade requests");
        }
    }
    if (const Node* retries = section.find("retries")) load_retries(*retries, route, errors);
    if (const Node* cors = section.find("cors")) load_cors(*cors, route, errors);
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

const core::KeyLocation* find_key_header(const Route& route, std::string_view name) {
    if (!route.policy) return nullptr;
    for (const auto& alternative : route.policy->key.from) {
        for (const auto& source : alternative) {
            if (source.kind == core::KeyLocation::Kind::header && base::iequals(source.name, name)) return &source;
        }
    }
    return nullptr;
}

}  // namespace oncegate::config
