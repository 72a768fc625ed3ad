#include "config/load/upstreams.hpp"

#include <algorithm>

#include "config/addresses.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"

namespace oncegate::config {

namespace {

void load_servers(const Node& node, Upstream& upstream, Diagnostics& errors) {
    for (const Node* item :
         list_items(node, errors, "must contain at least one server, such as http://127.0.0.1:9000")) {
        if (item->kind == Node::Kind::mapping) {
            errors.add(*item, "expected a URL; server options such as weight and backup are not supported");
        } else if (name(*item, errors)) {
            if (auto server = parse_scalar(*item, errors, parse_server)) upstream.servers.push_back(std::move(*server));
        }
    }
    if (!node.items.empty() && std::ranges::all_of(node.items, is_h2c, &Node::text))
        upstream.protocol = base::Protocol::http2;
}

const Choice<base::Balance> balance_methods{
    {{"round_robin", base::Balance::round_robin}, {"least_requests", base::Balance::least_requests}}};

const Choice<http::Handoff> handoff_modes{{{"auto", http::Handoff::automatic},
                                           {"confirm", http::Handoff::confirm},
                                           {"fresh", http::Handoff::fresh},
                                           {"reuse", http::Handoff::reuse}}};

const Choice<base::Protocol> upstream_protocols{
    {{"http1", base::Protocol::http1}, {"http2", base::Protocol::http2}, {"auto", base::Protocol::automatic}}};

void load_health(const Node& node, Upstream& upstream, Diagnostics& errors) {
    Health& health = upstream.health.emplace();
    Section section(node, errors, "{ path: /healthz }");
    if (const Node* path = section.find("path")) {
        health.path = name(*path, errors).value_or("/");
        if (!health.path.starts_with('/')) {
            errors.add(*path, "must start with '/'");
        } else if (!is_request_target(health.path)) {
            errors.add(*path, "'{}' contains an invalid character, such as a space or '#'; percent-encode it",
                       health.path);
        }
    }
    section.read("interval", health.interval, Duration{});
    section.read("unhealthy_after", health.unhealthy_after, Integer{});
    section.read("healthy_after", health.healthy_after, Integer{});
    section.finish();
}

void load_ejection(const Node& node, base::Ejection& ejection, Diagnostics& errors) {
    Section section(node, errors, "{ failures: 3 }, or { failures: 0 } to disable ejection");
    section.read("failures", ejection.failures, Integer{});
    const Node* time = section.find("time");
    if (time != nullptr) ejection.time = Duration{}(*time, errors).value_or(ejection.time);
    if (time != nullptr && ejection.failures == 0) {
        errors.add(*time, "has no effect because 'failures: 0' disables the ejection of failing servers");
    }
    section.finish();
}

void load_upstream_tls(const Node& node, Upstream& upstream, bool servers_valid, Diagnostics& errors) {
    UpstreamTls& tls = upstream.tls;
    Section section(node, errors);
    const auto errors_before = errors.count();
    section.read("ca", tls.ca, readable_file);
    section.read("certificate", tls.certificate, readable_file);
    section.read("private_key", tls.private_key, readable_file);
    if (const Node* server_name = section.find("server_name")) {
        tls.server_name = name(*server_name, errors).value_or("");
        if (!tls.server_name.empty() && !is_host(tls.server_name)) {
            errors.add(*server_name, "'{}' is not a valid host name; use a DNS name or IP address without a port",
                       redact_url(tls.server_name));
        }
    }
    section.read("verify", tls.verify, flag);
    section.finish();
    if (errors.count() != errors_before) return;
    if (tls.certificate.empty() != tls.private_key.empty()) {
        errors.add(node, tls.certificate.empty() ? "private_key is set but certificate is missing"
                                                 : "certificate is set but private_key is missing");
    }
    if (!tls.verify && !tls.ca.empty()) {
        errors.add(*node.find("ca"), "has no effect because 'verify: false' disables certificate verification");
    }
    if (tls != UpstreamTls{} && servers_valid && !upstream.has_https()) {
        errors.add(node, "has no effect because this upstream has no https:// servers");
    }
}

void load_upstream(const Node& node, Upstream& upstream, Diagnostics& errors) {
    Section section(node, errors);
    const auto errors_before = errors.count();
    const Node* servers = section.find("servers");
    if (servers != nullptr) load_servers(*servers, upstream, errors);
    const auto servers_valid = errors.count() == errors_before;
    section.read("protocol", upstream.protocol, upstream_protocols);
    if (servers != nullptr && upstream.protocol != base::Protocol::http2 &&
        std::ranges::any_of(servers->items, is_h2c, &Node::text))
        errors.add(*servers, "h2c:// requires HTTP/2 for all servers of the upstream; set protocol: http2");
    section.read("max_keyed_streams", upstream.max_keyed_streams, Integer{});
    section.read("balance", upstream.balance, balance_methods);
    section.read("handoff", upstream.handoff, handoff_modes);
    if (const Node* timeouts = section.find("timeouts")) {
        Section inner(*timeouts, errors, "{ connect: 2s }");
        inner.read("connect", upstream.timeouts.connect, Duration{});
        inner.read("response", upstream.timeouts.response, Duration{});
        inner.read("idle", upstream.timeouts.idle, Duration{});
        inner.finish();
    }
    if (const Node* pool = section.find("pool")) {
        Section inner(*pool, errors, "{ max_connections: 256 }");
        inner.read("max_connections", upstream.max_connections, Integer{});
        inner.finish();
    }
    if (const Node* health = section.find("health")) load_health(*health, upstream, errors);
    if (const Node* ejection = section.find("ejection")) load_ejection(*ejection, upstream.ejection, errors);
    if (const Node* tls = section.find("tls")) load_upstream_tls(*tls, upstream, servers_valid, errors);
    section.finish();
}

}  // namespace

void load_upstreams(const Node& node, std::vector<Upstream>& upstreams, Diagnostics& errors) {
    if (node.kind != Node::Kind::mapping) {
        return errors.add(node, "expected a mapping of upstream names to their settings");
    }
    if (node.entries.empty()) errors.add(node, "must contain at least one upstream");
    for (const auto& entry : node.entries) {
        Upstream& upstream = upstreams.emplace_back();
        upstream.name = entry.key;
        if (entry.key.empty()) errors.add(entry.location, "an upstream name must not be empty");
        load_upstream(entry.value, upstream, errors);
    }
}

}  // namespace oncegate::config
