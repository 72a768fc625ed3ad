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

namespace oncegate::config {

namespace {

using http::FieldId;
using http::FieldTrait;

/// Rejects the headers that the proxy manages in both directions.
Result<void, Error> check_end_to_end(std::string_view name) {
    const auto known = http::known_field(name);
    if (known.is(FieldTrait::framing)) return Error{"says where the content ends, which the proxy itself sets"};
    if (known.is(FieldTrait::hop_by_hop)) return Error{"is of one connection, which the proxy itself speaks for"};
    return {};
}

Result<void, Error> check_response_edit(std::string_view name) {
    if (http::known_field(name).id != FieldId::idempotency_outcome) return check_end_to_end(name);
    return Error{"is for the proxy and never reaches a client"};
}

/// Letters in lower case, digits and '_', a letter first: `remote_addr`.
bool is_nginx_name(std::string_view text) {
    return !text.empty() && text.front() >= 'a' && text.front() <= 'z' &&
           std::all_of(text.begin(), text.end(),
                       [](char c) { return (c >= 'a' && c <= 'z') || base::is_digit(c) || c == '_'; });
}

/// In the midst of a text `$` is as often a sum of money: only what nginx itself knows counts there.
bool contains_nginx_variable(std::string_view value) {
    constexpr std::array<std::string_view, 14> known{"host",    "http_",  "remote_", "scheme",    "request",
                                                     "server_", "proxy_", "ssl_",    "upstream_", "arg_",
                                                     "cookie_", "uri",    "realip_", "time_"};
    for (auto at = value.find('$'); at != std::string_view::npos; at = value.find('$', at + 1)) {
        auto name = value.substr(at + 1);
        if (name.starts_with('{')) name.remove_prefix(1);
        if (std::any_of(known.begin(), known.end(), [&](auto begin) { return name.starts_with(begin); })) return true;
    }
    return value.starts_with('$') && is_nginx_name(value.substr(1));
}

/// `%PROTOCOL%`, `%REQ(X-A)%`; not the `%E2%80%` of an encoded text.
bool contains_envoy_variable(std::string_view value) {
    for (auto at = value.find('%'); at != std::string_view::npos; at = value.find('%', at + 1)) {
        std::size_t end = at + 1;
        while (end < value.size() && ((value[end] >= 'A' && value[end] <= 'Z') || value[end] == '_')) ++end;
        if (end - at - 1 < 3) continue;
        if (end < value.size() && value[end] == '(') end = std::min(value.find(')', end), value.size() - 1) + 1;
        if (end < value.size() && value[end] == '%') return true;
    }
    return false;
}

/// Detects a variable copied from an nginx, Envoy or HAProxy configuration, which would be sent literally.
bool contains_variable(std::string_view value) {
    return contains_nginx_variable(value) || contains_envoy_variable(value) ||
           value.find("%[") != std::string_view::npos;
}

/// RFC 9110 §5.5, but for the white space around it, which a recipient would drop.
bool is_field_value(std::string_view value) {
    const bool clean = std::ranges::all_of(value, [](char c) {
        const auto byte = static_cast<unsigned char>(c);
        return c == '\t' || (byte >= 0x20 && byte != 0x7f);
    });
    return clean && base::trim_ows(value).size() == value.size();
}

constexpr const char* no_variables = "variables are not supported yet; the value would be sent as written";

/// Where an upstream finds what the most copied variables stand for.
std::string client_hint(std::string_view value) {
    const bool client = value.find("remote_addr") != std::string_view::npos ||
                        value.find("forwarded_for") != std::string_view::npos ||
                        value.find("REMOTE_ADDRESS") != std::string_view::npos || value.find("[src]") != value.npos;
    return client ? ", and X-Forwarded-For carries the client's address already" : "";
}

constexpr std::string_view empty_block = "has no effect: it is empty";

/// Reads `set` and `remove` for one direction. Each header name must pass `check` and can appear only once.
http::HeaderEdits read_edits(const Node& node, Diagnostics& errors, Result<void, Error> (*check)(std::string_view)) {
    std::set<std::string> seen;
    const auto accept = [&](const std::string& name, SourceLocation location, const std::string& path) {
        auto result = check(name);
        if (!seen.insert(base::to_lower(name)).second) result = Error{"is already in these edits"};
        if (name.find('*') != std::string::npos) result = Error{"is taken literally; patterns are not supported yet"};
        if (!base::is_token(name)) result = Error{"is not a header name"};
        if (!result) errors.add(location, "{}: '{}' {}", path, name, result.error().message);
        return result.has_value();
    };
    http::HeaderEdits edits;
    Section section(node, errors);
    if (node.kind == Node::Kind::mapping && node.entries.empty()) errors.add(node, empty_block);
    if (const Node* set = section.optional("set")) {
        const bool mapping = set->kind == Node::Kind::mapping;
        if (!mapping) errors.add(*set, "a mapping from header names to values is expected here");
        if (mapping && set->entries.empty()) errors.add(*set, empty_block);
        for (const auto& [name, location, value] : set->entries) {
            if (!accept(name, location, set->path) || !text(value, errors)) continue;
            if (!is_field_value(value.text)) {
                errors.add(value, "a header value may not hold control characters nor white space at its ends");
            }
            if (contains_variable(value.text)) {
                errors.add(value, "'{}': {}{}", value.text, no_variables, client_hint(value.text));
            }
            edits.set.emplace_back(name, value.text);
        }
    }
    if (const Node* remove = section.optional("remove")) {
        for (const Node* item : items_of(*remove, errors, empty_block)) {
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
    if (const Node* side = section.optional("request")) {
        route.request_headers = read_edits(*side, errors, check_request_edit);
        auto edited = route.request_headers.remove;
        for (const auto& [name, value] : route.request_headers.set) edited.push_back(name);
        for (const auto& name : edited) {
            const auto* key = has_active_policy(route) ? find_key_header(route, name) : nullptr;
            if (key)
                errors.add(*side, "{} carries the key of this route and reaches the upstream untouched", key->name);
        }
    }
    if (const Node* side = section.optional("response")) {
        route.response_headers = read_edits(*side, errors, check_response_edit);
    }
    section.finish();
}

void load_host(const Node& node, HostRule& host, Diagnostics& errors) {
    const auto written = name(node, errors);
    if (!written) return;
    const std::vector<std::pair<std::string, HostRule::Kind>> words{{"preserve", HostRule::Kind::preserve},
                                                                    {"upstream", HostRule::Kind::upstream}};
    for (const auto& [word, kind] : words) {
        if (*written == word) {
            host.kind = kind;
            return;
        }
        // Taken for a name, a slip of the fingers would be sent to the upstream.
        if (edit_distance(base::to_lower(*written), word) <= 1) {
            return errors.add(node, "'{}' is not known; did you mean '{}'?", *written, word);
        }
    }
    if (contains_variable(*written)) {
        return errors.add(node, "'{}': {}, and preserve sends the client's Host", *written, no_variables);
    }
    if (has_invalid_port(*written)) return errors.add(node, "'{}': the port must be from 1 to 65535", *written);
    if (!is_host_with_port(*written)) {
        return errors.add(node, "must be preserve, upstream or a host name, not '{}'", *written);
    }
    host.kind = HostRule::Kind::name;
    host.name = *written;
}

bool has_wildcard(const std::vector<std::string>& names) { return std::ranges::find(names, "*") != names.end(); }

/// Browsers take `*` for nothing but a character once credentials come along (Fetch standard, "CORS check").
void check_credentials(const Node& node, const Cors& cors, Diagnostics& errors) {
    if (!cors.allow_credentials) return;
    if (has_wildcard(cors.allow_origins)) {
        errors.add(node, "'*' in allow_origins and allow_credentials: true exclude each other; name the origins");
    }
    if (has_wildcard(cors.allow_headers) || has_wildcard(cors.expose_headers)) {
        errors.add(node, "'*' is no wildcard with allow_credentials: true; name the headers");
    }
}

void load_origins(const Node& node, std::vector<std::string>& origins, Diagnostics& errors) {
    for (const Node* item :
         items_of(node, errors, "must name at least one origin; leave the block out to allow none")) {
        if (!text(*item, errors)) continue;
        if (const auto valid = http::validate_origin(item->text); item->text != "*" && !valid) {
            errors.add(*item, "'{}' {}", item->text, valid.error().message);
            continue;
        }
        if (std::ranges::count(origins, item->text) > 0) errors.add(*item, "is already in this list");
        origins.push_back(item->text);
    }
    if (has_wildcard(origins) && origins.size() > 1) errors.add(node, "'*' allows every origin; it stands alone");
}

void load_retries(const Node& node, Route& route, Diagnostics& errors) {
    if (node.kind == Node::Kind::mapping) {
        return errors.add(node, "conditions are not supported yet; write a number of further tries");
    }
    route.retries = static_cast<unsigned>(Integer{0, 10}(node, errors).value_or(0));
    if (route.retries > 0 && !route.match.methods.empty() &&
        std::ranges::none_of(route.match.methods, is_safe_method)) {
        errors.add(node, "has no effect: only GET, HEAD, OPTIONS and TRACE are tried again, and this route has none");
    }
}

void load_cors(const Node& node, Route& route, Diagnostics& errors) {
    Cors& cors = route.cors.emplace();
    Section section(node, errors);
    if (const Node* origins = section.required("allow_origins")) load_origins(*origins, cors.allow_origins, errors);
    section.read("allow_headers", cors.allow_headers, field_names);
    section.read("expose_headers", cors.expose_headers, field_names);
    section.read("allow_credentials", cors.allow_credentials, flag);
    section.read("max_age", cors.max_age, Duration{milliseconds(0), std::chrono::hours(24) * 365});
    section.finish();
    check_credentials(node, cors, errors);
    for (const auto& [name, value] : route.response_headers.set) {
        if (!base::to_lower(name).starts_with("access-control-")) continue;
        errors.add(node, "headers.response sets {}, which this block answers for; write it in one place", name);
    }
}

}  // namespace

void load_forwarding(Section& section, Route& route, Diagnostics& errors) {
    if (const Node* host = section.optional("host")) load_host(*host, route.host, errors);
    if (const Node* headers = section.optional("headers")) load_headers(*headers, route, errors);
    if (const Node* upgrade = section.optional("upgrade")) {
        route.upgrade = flag(*upgrade, errors).value_or(false);
        // The proxy does not inspect tunnelled bytes, so it cannot apply a policy to them.
        if (route.upgrade && has_active_policy(route)) {
            errors.add(*upgrade,
                       "a route with an idempotency policy passes no upgrade on; give the upgraded path its own route");
        }
    }
    if (const Node* retries = section.optional("retries")) load_retries(*retries, route, errors);
    if (const Node* cors = section.optional("cors")) load_cors(*cors, route, errors);
}

Result<void, Error> check_request_edit(std::string_view name) {
    if (auto result = check_end_to_end(name); !result) return result;
    const auto known = http::known_field(name);
    if (known.is(FieldTrait::proxy_only)) return Error{"is only for the proxy to send"};
    if (known.id == FieldId::host) return Error{"is set with the route's own key: host"};
    if (known.id == FieldId::via) return Error{"shows a request that runs in a circle, and must stay as it is"};
    if (known.id == FieldId::expect) return Error{"is answered by the proxy and not passed on"};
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

bool is_safe_method(std::string_view method) {
    return method == "GET" || method == "HEAD" || method == "OPTIONS" || method == "TRACE";
}

}  // namespace oncegate::config
