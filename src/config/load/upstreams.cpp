// The `upstreams` section.

#include <algorithm>

#include "config/addresses.hpp"
#include "config/load/sections.hpp"

namespace oncegate::config {

namespace {

using namespace std::chrono_literals;
using base::Ejection;
using base::Protocol;
using http::Handoff;

void read_servers(const Node& node, Diagnostics& errors, Upstream& upstream) {
    for (const Node* item :
         list_items(node, errors, "must contain at least one server, such as http://127.0.0.1:9000")) {
        if (item->kind == Node::Kind::mapping) {
            errors.add(*item, "expected a URL; server options such as weight and backup are not supported");
        } else if (name(*item, errors)) {
            if (auto server = parse_scalar(*item, errors, parse_server)) upstream.servers.push_back(std::move(*server));
        }
    }
    if (!node.items.empty() && std::ranges::all_of(node.items, is_h2c, &Node::text))
        upstream.protocol = Protocol::http2;
}

constexpr Setting<Upstream::Timeouts> upstream_timeout_settings[] = {
    {"connect", member<&Upstream::Timeouts::connect>(), duration(1ms, 24h),
     "The timeout for opening a connection or waiting for a pooled one."},
    {"response", member<&Upstream::Timeouts::response>(), duration(1ms, 24h),
     "The maximum time between sending the complete request and receiving the response headers."},
    {"idle", member<&Upstream::Timeouts::idle>(), duration(1ms, 24h),
     "How long an idle upstream connection stays open, whether it is pooled or upgraded (such as a WebSocket)."},
};

constexpr Setting<Upstream> pool_settings[] = {
    {"max_connections", member<&Upstream::max_connections>(), integer(1, 100'000),
     "The maximum number of connections from one Oncegate process to this upstream."},
};

std::optional<std::string> health_path(const Node& node, Diagnostics& errors) {
    auto path = name(node, errors);
    if (path && !path->starts_with('/')) return errors.reject(node, "must start with '/'");
    if (!path || is_request_target(*path)) return path;
    return errors.reject(node, "'{}' contains an invalid character, such as a space or '#'; percent-encode it", *path);
}

constexpr Setting<Health> health_settings[] = {
    {"path", member<&Health::path>(), text_value("URL path with optional query", health_path), required,
     "The path to request with `GET`, using the server's own name as `Host`."},
    {"interval", member<&Health::interval>(), duration(10ms, 24h),
     "The time between checks, and the timeout for each check."},
};

constexpr Setting<Ejection> ejection_settings[] = {
    {"failures", member<&Ejection::failures>(), integer(0, 1000),
     "The number of consecutive connection errors or timeouts after which a server is ejected, that is, temporarily "
     "removed from load balancing."},
};

std::optional<std::string> tls_server_name(const Node& node, Diagnostics& errors) {
    auto host = name(node, errors);
    if (!host || is_host(*host)) return host;
    return errors.reject(node, "'{}' is not a valid host name; use a DNS name or IP address without a port",
                         redact_url(*host));
}

constexpr Setting<UpstreamTls> upstream_tls_settings[] = {
    {"ca", member<&UpstreamTls::ca>(), nullable(file_path), described("the system trust store"),
     "The PEM CA certificates used to verify `https://` servers."},
    {"certificate", member<&UpstreamTls::certificate>(), nullable(file_path), none,
     "The PEM client certificate for mutual TLS."},
    {"private_key", member<&UpstreamTls::private_key>(), nullable(file_path), none,
     "The PEM private key of the client certificate."},
    {"server_name", member<&UpstreamTls::server_name>(), nullable(text_value("string", tls_server_name)),
     described("the host in the server URL"), "The name to send in SNI and verify in the server's certificate."},
    {"verify", member<&UpstreamTls::verify>(), boolean, "Whether to verify the server's certificate chain and name."},
};

/// Resets `tls` if one of its values is invalid, so that check_upstream() reports nothing more about it.
void check_upstream_tls(const Section& section, Diagnostics& errors, UpstreamTls& tls) {
    if (section.has_errors()) tls = {};
    if (tls.certificate.empty() != tls.private_key.empty()) {
        errors.add(section.node(), tls.certificate.empty() ? "private_key is set but certificate is missing"
                                                           : "certificate is set but private_key is missing");
    }
    if (!tls.verify && !tls.ca.empty())
        errors.add(*section.find("ca"), "has no effect because 'verify: false' disables certificate verification");
}

constexpr Setting<Upstream> upstream_settings[] = {
    {"servers", member<&Upstream::servers, read_servers>(), list_of(text_value(), "list of URLs"), required,
     "The servers, each as `http://HOST[:PORT]`, `https://HOST[:PORT]`, `h2c://HOST[:PORT]` or `unix:/PATH`."},
    {"protocol", choice<&Upstream::protocol, Protocol::http1, Protocol::http2, Protocol::automatic>("http1 http2 auto"),
     described("`http2` for `h2c://`, `auto` for `https://` with `preset: grpc`, and otherwise `http1`"),
     "The HTTP version for requests and health checks, whichever version the client uses."},
    // The maximum is `max_client_streams` in codec/http2/client_connection.hpp.
    {"max_keyed_streams", member<&Upstream::max_keyed_streams>(), integer(1, 100),
     "The maximum number of concurrent keyed requests on one connection with `protocol: http2`."},
    {"handoff",
     choice<&Upstream::handoff, Handoff::automatic, Handoff::confirm, Handoff::fresh, Handoff::reuse>(
         "auto confirm fresh reuse"),
     "How Oncegate sends a keyed request, so that a restart of the upstream does not leave its outcome unknown."},
    {"timeouts", section<&Upstream::timeouts, upstream_timeout_settings>("{ connect: 2s }"), none,
     "Timeouts for connections to this upstream."},
    {"pool", subsection<pool_settings>("{ max_connections: 256 }"), none, "The pool of connections to this upstream."},
    {"health", nullable(section<&Upstream::health, health_settings>("{ path: /healthz }")), none,
     "Enables active health checks."},
    {"ejection",
     section<&Upstream::ejection, ejection_settings>("{ failures: 3 }, or { failures: 0 } to disable ejection"), none,
     "Temporarily removes failing servers from load balancing."},
    {"tls", nullable(section<&Upstream::tls, upstream_tls_settings, check_upstream_tls>()), none,
     "The TLS settings for `https://` servers."},
};

void check_upstream(const Section& section, Diagnostics& errors, Upstream& upstream) {
    upstream.has_default_tls_protocol =
        section.find("protocol") == nullptr && upstream.has_https() && upstream.handoff == Handoff::automatic;
    const Node* servers = section.find("servers");
    if (servers != nullptr && upstream.protocol != Protocol::http2 &&
        std::ranges::any_of(servers->items, is_h2c, &Node::text))
        errors.add(*servers, "h2c:// requires HTTP/2 for all servers of the upstream; set protocol: http2");
    if (upstream.tls != UpstreamTls{} && !section.has_errors("servers") && !upstream.has_https())
        errors.add(*section.find("tls"), "has no effect because this upstream has no https:// servers");
}

}  // namespace

constinit const Table<Upstream> upstream_table = upstream_settings;

void read_upstreams(const Node& node, Diagnostics& errors, std::vector<Upstream>& upstreams) {
    if (node.kind != Node::Kind::mapping) {
        return errors.add(node, "expected a mapping of upstream names to their settings");
    }
    if (node.entries.empty()) errors.add(node, "must contain at least one upstream");
    for (const auto& entry : node.entries) {
        Upstream& upstream = upstreams.emplace_back();
        upstream.name = entry.key;
        if (entry.key.empty()) errors.add(entry.location, "an upstream name must not be empty");
        read_mapping<upstream_settings, check_upstream>(entry.value, errors, upstream);
    }
}

}  // namespace oncegate::config
