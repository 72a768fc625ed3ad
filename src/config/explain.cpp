#include "config/explain.hpp"

#include <algorithm>

#include "config/format.hpp"
#include "config/preflight.hpp"
#include "config/units.hpp"
#include "core/key/fingerprint.hpp"
#include "core/key/key.hpp"
#include "core/record/scope.hpp"
#include "http/form/form.hpp"
#include "http/routing/route_table.hpp"
#include "http/target.hpp"

namespace oncegate::config {

namespace {

std::string route_text(const Config& config, std::size_t index) {
    constexpr std::size_t width = 8;
    const Route& route = config.routes[index];
    const Upstream& upstream = config.upstreams[route.upstream];
    std::vector<std::string> servers;
    for (const auto& server : upstream.servers) servers.push_back(server_text(server));
    const std::string methods = route.match.methods.empty() ? "any" : yaml_texts(route.match.methods);
    return "route: " + route.name + " (number " + std::to_string(index + 1) + " of " +
           std::to_string(config.routes.size()) + ")\n" +
           row("host", route.match.host.empty() ? "any" : route.match.host, width) + row("methods", methods, width) +
           row("path", route.match.path ? route.match.path->text() : "any", width) +
           row("upstream", upstream.name + " " + yaml_list(servers), width);
}

std::string policy_text(const Route& route) {
    std::size_t key_width = 0;
    std::size_t value_width = 0;
    for (const auto& value : route.policy_values) {
        key_width = std::max(key_width, value.key.size());
        value_width = std::max(value_width, std::min<std::size_t>(value.value.size(), 56));
    }
    std::string out = "policy:\n";
    for (const auto& value : route.policy_values) {
        std::string shown = value.value;
        if (shown.size() < value_width) shown.append(value_width - shown.size(), ' ');
        out += row(value.key, shown + "  # " + value.origin, key_width);
    }
    return out;
}

/// What a request without a key gets; on a day to come it may be something else.
std::string keyless_text(const core::KeyRule& rule, const std::string& refusal) {
    using Required = core::KeyRule::Required;
    if (rule.required == Required::yes) return refusal;
    std::string text = "none; forwarded without protection";
    if (rule.required == Required::from_date) {
        text.append(" before ")
            .append(date_text(rule.required_from))
            .append(" (UTC), and from then on ")
            .append(refusal);
    }
    return text;
}

std::string key_text(const core::Policy& policy, const http::RequestHead& head) {
    const auto key = core::read_key(policy.key, head);
    if (key) {
        const auto parts = core::key_parts(*key);
        if (parts.size() == 1) return "key: " + yaml_text(*key) + "\n";
        return "key: " + yaml_texts({parts.begin(), parts.end()}) + "\n";
    }
    const auto& fault = key.error();
    if (fault.kind == core::KeyError::Kind::invalid) return "key: refused (400 key-invalid): " + fault.detail + "\n";
    std::string text =
        core::reads_content(policy.key) ? "key: not in the head; the body is looked into too; without one: " : "key: ";
    return text.append(keyless_text(policy.key, "refused (400 key-missing): " + fault.detail)).append("\n");
}

std::string scope_text(const Route& route, const http::RequestHead& head) {
    const ScopeStandIns unknown(route.policy->scope);
    const bool has_token = route.jwt && head.fields.contains(route.jwt->header);
    const core::ScopeSource source{
        route.name,     head, "the client's address", "the client's certificate", has_token ? &unknown.claims : nullptr,
        &unknown.answer};
    const auto scope = core::read_scope(route.policy->scope, source);
    if (!scope) return "scope: refused (400 principal-missing): the request lacks " + scope.error() + "\n";
    std::size_t width = 0;
    for (const auto& part : *scope) width = std::max(width, part.part.size());
    std::string out = "scope:\n";
    for (std::size_t i = 0; i < scope->size(); ++i) {
        const auto& [part, value] = (*scope)[i];
        const auto kind = route.policy->scope[i].kind;
        const bool stands_in = kind == core::ScopePart::Kind::client_ip || kind == core::ScopePart::Kind::client_cert ||
                               kind == core::ScopePart::Kind::jwt || kind == core::ScopePart::Kind::auth;
        out += row(part, !value ? "absent" : stands_in ? *value : yaml_text(*value), width);
    }
    return out;
}

/// What of the content is left out of a part: the pointers that lead into it.
std::string without_text(const core::FingerprintRule& rule, const std::string& pointer) {
    std::vector<std::string> inside;
    for (const auto& ignored : rule.ignore) {
        if (ignored.starts_with(pointer + "/")) inside.push_back(ignored);
    }
    return inside.empty() ? std::string() : " without " + yaml_texts(inside);
}

/// How the content takes part; there is none here to show.
std::string body_text(const core::FingerprintRule& rule) {
    switch (rule.body) {
        case core::BodyComparison::bytes: return "the content's bytes";
        case core::BodyComparison::json:
            return "the content's JSON value" + without_text(rule, "") + ", or its bytes when it is not JSON";
        case core::BodyComparison::form:
            return "the content's form fields in their order, or its bytes when it is no form";
    }
    return {};
}

std::string input_text(const core::FingerprintPart& part, const core::FingerprintRule& rule,
                       const http::RequestHead& head) {
    using Kind = core::FingerprintPart::Kind;
    const auto target = http::split_target(head.target);
    switch (part.kind) {
        case Kind::method: return yaml_text(head.method);
        case Kind::path: return yaml_text(target.path);
        case Kind::query: return target.query.empty() ? "none" : yaml_text(target.query);
        case Kind::header: {
            const auto value = head.fields.combined(part.name);
            if (!value) return "absent";
            const bool of_form = rule.body == core::BodyComparison::form && base::iequals(part.name, "Content-Type");
            return yaml_text(of_form ? http::without_boundary(*value) : *value);
        }
        case Kind::body: return body_text(rule);
        case Kind::json:
            return "the value at " + part.name + " of the content" + without_text(rule, part.name) +
                   ", or its absence; all bytes when it is not JSON";
    }
    return {};
}

std::string fingerprint_text(const core::FingerprintRule& rule, const http::RequestHead& head) {
    if (rule.off) return "fingerprint: off; the key alone decides\n";
    std::size_t width = 0;
    for (const auto& part : rule.include) width = std::max(width, yaml_text(part).size());
    std::string out = "fingerprint (recipe '" + core::recipe_of(rule) + "'):\n";
    for (const auto& part : rule.include) out += row(yaml_text(part), input_text(part, rule, head), width);
    return out;
}

/// Empty when the policy holds for the method.
std::string not_enforced(const Route& route, const std::string& method) {
    const auto& methods = route.enforced_methods;
    if (route.policy->mode == core::Mode::off) return "mode is off: the request is proxied without protection\n";
    if (std::find(methods.begin(), methods.end(), method) != methods.end()) return {};
    std::string list;
    for (const auto& enforced : methods) list += (list.empty() ? "" : ", ") + enforced;
    return "not enforced for " + method + ": this policy holds for " + list +
           "; the request is proxied without protection, whatever key it carries\n";
}

}  // namespace

std::optional<http::RequestHead> explained_request(const std::string& method, const std::string& url,
                                                   const std::vector<std::string>& headers, std::string& why) {
    std::string target = url;
    std::string host = "localhost";
    if (const auto scheme = url.find("://"); scheme != std::string::npos && url.find('/') > scheme) {
        if (!url.starts_with("http://") && !url.starts_with("https://")) {
            why = "the URL must begin with http://, https:// or /";
            return std::nullopt;
        }
        const auto path = url.find_first_of("/?#", scheme + 3);
        host = url.substr(scheme + 3, path - scheme - 3);
        target = path == std::string::npos ? "/" : url.substr(path);
        if (target.front() != '/') target.insert(0, "/");
    }
    target.resize(std::min(target.size(), target.find('#')));  // a fragment is never sent

    std::string lines;
    bool has_host = false;
    for (const auto& header : headers) {
        if (header.find_first_of("\r\n") != std::string::npos) {
            why = "a header may not hold a line break";
            return std::nullopt;
        }
        has_host = has_host || base::iequals(header.substr(0, header.find(':')), "host");
        lines += header + "\r\n";
    }
    if (!has_host) lines = "Host: " + host + "\r\n" + lines;
    auto head = http::parse_request_head(method + " " + target + " HTTP/1.1\r\n" + lines + "\r\n");
    if (!head) {
        why = head.error().detail;
        return std::nullopt;
    }
    return std::move(*head);
}

std::string explain(const Config& config, const http::RequestHead& head) {
    std::string out = listeners_text(config.server) + "request: " + head.method + " " + head.target + "\n";
    std::vector<http::RouteMatch> matches;
    for (const auto& route : config.routes) matches.push_back(route.match);
    const http::RouteTable table(std::move(matches));
    if (const auto meant = http::find_miscased_method(head.method, table.methods()); !meant.empty()) {
        return out.append("refused (400 bad-request): methods are case-sensitive; send ").append(meant).append("\n");
    }
    if (const auto preflight = preflight_route(table, config, head)) {
        return out + route_text(config, *preflight) +
               "preflight: answered by the proxy itself, as the cors block of this route says\n";
    }
    const auto found = table.find(head);
    if (!found) {
        if (found.error() == http::RouteTable::Miss::none) return out + "route: none (404 no-route)\n";
        return out + "route: refused (400 bad-request): an encoded separator in the path would select another route\n";
    }
    const Route& route = config.routes[*found];
    out += route_text(config, *found) + forwarding_text(route) + upstream_text(config.upstreams[route.upstream]) +
           access_text(config, route);
    if (!route.policy) return out + "policy: none; the request is proxied without protection\n";
    out += policy_text(route);
    const auto exempt = not_enforced(route, head.method);
    if (!exempt.empty()) return out + exempt;
    return out + key_text(*route.policy, head) + scope_text(route, head) +
           fingerprint_text(route.policy->fingerprint, head);
}

namespace {

constexpr std::size_t width = 10;

std::string any_or(const std::vector<std::string>& texts, const std::string& any) {
    return texts.empty() ? any : yaml_texts(texts);
}

std::string authorize_text(const Config& config, const Authorize& authorize) {
    const Upstream& upstream = config.upstreams[authorize.upstream];
    const std::string url = server_text(upstream.servers.front()).append(authorize.target);
    const std::string by =
        upstream.made_for_authorize ? "" : std::string(" (upstream ").append(upstream.name).append(")");
    return std::string("authorize:\n") + row("url", yaml_text(url).append(by), width) +
           row("headers", authorize.all_headers ? "all of the request" : yaml_texts(authorize.headers), width) +
           row("forward", any_or(authorize.forward, "none"), width) +
           row("timeout", duration_text(authorize.timeout), width);
}

std::string jwt_text(const Jwt& jwt) {
    return std::string("jwt:\n") + row("keys", yaml_texts(jwt.keys), width) +
           row("issuer", any_or(jwt.issuer, "any"), width) + row("audience", any_or(jwt.audience, "any"), width) +
           row("algorithms", any_or(jwt.algorithms, "those that the keys are for"), width) +
           row("header", jwt.header, width);
}

}  // namespace

std::string access_text(const Config& config, const Route& route) {
    std::string out;
    if (route.authorize) out += authorize_text(config, *route.authorize);
    if (route.jwt) out += jwt_text(*route.jwt);
    return out;
}

ScopeStandIns::ScopeStandIns(const std::vector<core::ScopePart>& parts) {
    for (const auto& part : parts) {
        if (part.kind == core::ScopePart::Kind::jwt)
            claims[part.name] = "the token's claim (the token is not verified here)";
        if (part.kind == core::ScopePart::Kind::auth) answer.set(part.name, "the authorisation service's word");
    }
}

namespace {

std::string host_text(const HostRule& host) {
    switch (host.kind) {
        case HostRule::Kind::preserve: return "preserve";
        case HostRule::Kind::upstream: return "upstream";
        case HostRule::Kind::name: return yaml_text(host.name);
    }
    return {};
}

std::string edits_text(const http::HeaderEdits& edits) {
    std::string set;
    for (const auto& [name, value] : edits.set) {
        set.append(set.empty() ? "" : ", ").append(name).append(": ").append(yaml_text(value));
    }
    std::string out;
    if (!set.empty()) out.append("set: { ").append(set).append(" }");
    if (!edits.remove.empty()) {
        out.append(out.empty() ? "" : ", ").append("remove: ").append(yaml_texts(edits.remove));
    }
    return out.empty() ? "none" : "{ " + out + " }";
}

std::string cors_text(const Cors& cors) {
    return "{ allow_origins: " + yaml_texts(cors.allow_origins) + ", allow_headers: " + yaml_texts(cors.allow_headers) +
           ", expose_headers: " + yaml_texts(cors.expose_headers) +
           ", allow_credentials: " + yaml_text(truth(cors.allow_credentials)) +
           ", max_age: " + duration_text(cors.max_age) + " }";
}

std::string health_text(const Upstream& upstream) {
    if (!upstream.health) return "none";
    const Health& health = *upstream.health;
    return "{ path: " + yaml_text(health.path) + ", interval: " + duration_text(health.interval) +
           ", unhealthy_after: " + std::to_string(health.unhealthy_after) +
           ", healthy_after: " + std::to_string(health.healthy_after) + " }";
}

std::string ejection_text(const base::Ejection& ejection) {
    if (ejection.failures == 0) return "never";
    return "{ failures: " + std::to_string(ejection.failures) + ", time: " + duration_text(ejection.time) + " }";
}

std::string tls_text(const UpstreamTls& tls) {
    std::string out = tls.verify
                          ? "verified against " + (tls.ca.empty() ? "the system's authorities" : yaml_text(tls.ca))
                          : "not verified";
    if (!tls.server_name.empty()) out += ", as " + tls.server_name;
    if (!tls.certificate.empty()) out += ", with the client certificate " + yaml_text(tls.certificate);
    return out;
}

bool is_https(const base::Endpoint& server) { return server.scheme == base::Endpoint::Scheme::https; }

std::string listener_text(const Listener& listener) {
    std::string out = listener.bind;
    if (!listener.tls && !listener.proxy_protocol) return out;
    std::string how = listener.tls ? "tls" : "";
    if (listener.tls && listener.tls->client_auth == base::ClientAuth::optional)
        how += ", client certificates optional";
    if (listener.tls && listener.tls->client_auth == base::ClientAuth::required)
        how += ", client certificates required";
    if (listener.proxy_protocol) how += how.empty() ? "PROXY protocol" : ", PROXY protocol";
    return out.append(" (").append(how).append(")");
}

}  // namespace

std::string row(const std::string& name, const std::string& value, std::size_t width) {
    std::string line = "  " + name;
    line.append(name.size() < width ? width - name.size() : 0, ' ');
    return line + "  " + value + "\n";
}

std::string server_text(const base::Endpoint& server) {
    if (!server.unix_path.empty()) return "unix:" + server.unix_path;
    return (is_https(server) ? "https://" : "http://") + server.authority;
}

std::string listeners_text(const Server& server) {
    std::string out = "listeners: ";
    for (std::size_t i = 0; i < server.listeners.size(); ++i) {
        out.append(i == 0 ? "" : ", ").append(listener_text(server.listeners[i]));
    }
    return out.append("\n");
}

std::string forwarding_text(const Route& route) {
    constexpr std::size_t width = 16;
    return "forwarding:\n" + row("host", host_text(route.host), width) +
           row("headers.request", edits_text(route.request_headers), width) +
           row("headers.response", edits_text(route.response_headers), width) +
           row("upgrade", yaml_text(truth(route.upgrade)), width) +
           row("retries", std::to_string(route.retries), width) +
           (route.cors ? row("cors", cors_text(*route.cors), width) : "");
}

std::string upstream_text(const Upstream& upstream) {
    constexpr std::size_t width = 8;
    std::vector<std::string> servers;
    for (const auto& server : upstream.servers) servers.push_back(server_text(server));
    const bool secure = std::any_of(upstream.servers.begin(), upstream.servers.end(), is_https);
    const bool least = upstream.balance == base::Balance::least_requests;
    return "upstream: " + upstream.name + "\n" + row("servers", yaml_list(servers), width) +
           row("balance", least ? "least_requests" : "round_robin", width) +
           row("health", health_text(upstream), width) + row("ejection", ejection_text(upstream.ejection), width) +
           (secure ? row("tls", tls_text(upstream.tls), width) : "");
}

}  // namespace oncegate::config
