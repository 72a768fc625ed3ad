#include "config/warnings.hpp"

#include <fmt/format.h>

#include <filesystem>

#include "base/text/ascii.hpp"
#include "config/load/signature.hpp"
#include "config/overlap.hpp"
#include "config/units.hpp"

namespace oncegate::config {

namespace {

void warn_about_scope(const Route& route, std::vector<std::string>& messages) {
    for (const auto& part : route.policy->scope) {
        if (part.kind != core::ScopePart::Kind::header) continue;
        if (base::iequals(part.name, "Authorization")) {
            messages.push_back(
                fmt::format("route '{}': the scope includes header:Authorization, so a retry with a refreshed token is "
                            "executed again; use jwt:sub, auth:NAME or caller",
                            route.name));
        } else if (base::iequals(part.name, "Cookie")) {
            messages.push_back(
                fmt::format("route '{}': the scope includes header:Cookie, so a retry is executed again if any cookie "
                            "has changed; use auth:NAME or cookie:NAME",
                            route.name));
        }
    }
}

bool may_use_http2(const Upstream& upstream) {
    return upstream.protocol == base::Protocol::http2 ||
           (upstream.protocol == base::Protocol::automatic && upstream.has_https());
}

void warn_about_upstream(const Upstream& upstream, std::vector<std::string>& messages) {
    const auto warn = [&](std::string_view message) {
        messages.push_back(fmt::format("upstream '{}': {}", upstream.name, message));
    };
    if (upstream.protocol == base::Protocol::http2 && upstream.handoff != http::Handoff::automatic)
        warn("handoff has no effect with protocol: http2 because it applies only to HTTP/1.1 connections");
    if (may_use_http2(upstream)) return;
    if (upstream.protocol == base::Protocol::automatic)
        warn("protocol: auto always selects HTTP/1.1 without TLS; use protocol: http2 for cleartext HTTP/2");
    if (upstream.max_keyed_streams != Upstream().max_keyed_streams)
        warn("max_keyed_streams has no effect because the upstream does not use HTTP/2");
}

void warn_about_upgrade(const Config& config, const Route& route, std::vector<std::string>& messages) {
    if (const auto& upstream = config.upstreams[route.upstream]; upstream.protocol == base::Protocol::http2) {
        messages.push_back(
            fmt::format("route '{}': upgrade does not work on the HTTP/2 connections of upstream '{}'; use an upstream "
                        "with protocol: http1 or auto",
                        route.name, upstream.name));
    }
    if (std::ranges::none_of(config.server.listeners, [](const Listener& each) { return each.protocols.http1; }))
        messages.push_back(fmt::format("route '{}': upgrade has no effect because no listener has http1", route.name));
}

void warn_about_grpc(const Server& server, const Route& route, std::vector<std::string>& messages) {
    if (std::ranges::any_of(server.listeners, [](const Listener& each) { return each.protocols.http2; })) return;
    messages.push_back(fmt::format(
        "route '{}': gRPC clients cannot connect because no listener has http2; add it to a listener's protocols",
        route.name));
}

/// A missing directory is not an error, because a service manager can create it just before Oncegate starts.
void warn_about_socket(const Listener& listener, std::vector<std::string>& messages) {
    const auto directory = std::filesystem::path(listener.unix_path()).parent_path();
    std::error_code error;
    const auto status = std::filesystem::status(directory, error);
    // The status is unknown if the current user may not search a parent directory.
    if (!std::filesystem::status_known(status) || std::filesystem::is_directory(status)) return;
    messages.push_back(fmt::format("listener {}: the directory {} does not exist; create it before Oncegate starts",
                                   listener.bind, directory.string()));
}

void warn_about_client_ip(const Server& server, const Route& route, std::vector<std::string>& messages) {
    if (server.trust_unix_peers || !has_kind(route.policy->scope, core::ScopePart::Kind::client_ip)) return;
    for (const auto& listener : server.listeners) {
        if (listener.unix_path().empty() || listener.proxy_protocol) continue;
        messages.push_back(
            fmt::format("route '{}': the scope includes client_ip, but the clients of {} have no address; add unix to "
                        "server.trusted_proxies",
                        route.name, listener.bind));
    }
}

/// A premature or misdirected outcome probe gets 404, after which the request is executed again.
void warn_about_probe(const Upstream& upstream, const Route& route, std::vector<std::string>& messages) {
    const auto& ask = route.policy->ask;
    if (route.response_timeout.value_or(upstream.timeouts.response) > ask.not_done_after) {
        messages.push_back(
            fmt::format("route '{}': timeouts.response exceeds ask.not_done_after ({}), so a request that is still "
                        "running can be executed again; raise ask.not_done_after",
                        route.name, duration_text(ask.not_done_after)));
    }
    const auto rewritten = route.rewrite.apply(ask.get);
    if (rewritten && !route.rewrite.to.empty() && route.rewrite.inverse().apply(ask.get)) {
        messages.push_back(fmt::format("route '{}': ask.get already starts with rewrite.to, but is rewritten to {}",
                                       route.name, *rewritten));
    }
}

}  // namespace

std::vector<std::string> warnings(const Config& config) {
    std::vector<std::string> messages;
    const auto serves_requests = [](const Listener& each) { return each.https_redirect == 0; };
    const auto& server = config.server;
    if (std::ranges::none_of(server.listeners, serves_requests) && server.trusted_proxies.empty() &&
        !server.trust_unix_peers)
        messages.emplace_back("every listener has https_redirect, so no request is forwarded; add a listener with tls");
    for (const auto& listener : server.listeners) {
        if (!listener.unix_path().empty()) warn_about_socket(listener, messages);
    }
    for (const auto& upstream : config.upstreams) warn_about_upstream(upstream, messages);
    for (const auto& route : config.routes) {
        warn_about_senders(config.server, route, messages);
        if (route.upgrade) warn_about_upgrade(config, route, messages);
        if (!route.policy || route.policy->mode == core::Mode::off) continue;
        warn_about_scope(route, messages);
        if (route.policy->grpc) warn_about_grpc(server, route, messages);
        warn_about_client_ip(config.server, route, messages);
        if (route.policy->unknown_outcome == core::UnknownOutcome::ask)
            warn_about_probe(config.upstreams[route.upstream], route, messages);
    }
    for (auto& overlap : find_overlaps(config)) messages.push_back(std::move(overlap));
    return messages;
}

}  // namespace oncegate::config
