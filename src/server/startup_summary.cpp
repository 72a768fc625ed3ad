#include "server/startup_summary.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <filesystem>

#include "base/cidr.hpp"
#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/format.hpp"
#include "config/units.hpp"
#include "upstream/health.hpp"

namespace oncegate::server {

namespace {

/// A generated configuration can have hundreds of routes.
constexpr std::size_t max_summary_routes = 20;

std::string route_summary(const config::Config& config, const config::Route& route) {
    const auto& policy = *route.policy;
    return fmt::format("{} {} {}{} on {} (route '{}', {} key in {})",
                       policy.mode == core::Mode::observe ? "observing, not protecting" : "protecting",
                       fmt::join(route.enforced_methods, ", "), route.match.host,
                       route.match.path.value_or(http::PathPattern()).text(),
                       config::comma_separated(config.upstreams[route.upstream].servers, upstream::server_name),
                       route.name, policy.key.required ? "required" : "optional", config::yaml_text(policy.key.from));
}

std::string store_location(std::string_view url) {
    if (url.starts_with("sqlite:")) {
        std::error_code error;
        const auto path = std::filesystem::absolute(url.substr(url.find(':') + 1), error);
        return error ? std::string(url) : path.lexically_normal().string();
    }
    // Both the user information and the query can contain a password. If "@" follows "?", they cannot be told apart.
    const auto query = url.find('?');
    if (url.find('@', query) != std::string_view::npos) return "PostgreSQL";
    url = url.substr(0, query);
    const auto at_sign = url.rfind('@');
    url.remove_prefix(at_sign == std::string_view::npos ? url.find("//") + 2 : at_sign + 1);
    return url.empty() ? "PostgreSQL" : fmt::format("PostgreSQL at {}", url);
}

std::string console_host(const std::string& bind) {
    const auto host = config::parse_bind(bind).value().host;
    if (host.empty() || host == "0.0.0.0" || host == "::") return "localhost";
    return bind.substr(0, bind.rfind(':'));
}

/// Returns true if the route opens a TLS connection for each new key (see upstream/handoff).
bool needs_handshake_per_key(const config::Route& route, const config::Upstream& upstream) {
    using http::Handoff;
    if (!route.policy || route.policy->mode != core::Mode::enforce) return false;
    if (upstream.protocol != base::Protocol::http1 || upstream.handoff == Handoff::reuse) return false;
    if (upstream.handoff == Handoff::automatic && route.policy->receipts) return false;
    return std::ranges::any_of(upstream.servers, [&](const base::Endpoint& server) {
        return server.is_https() && (upstream.handoff == Handoff::fresh || !base::is_loopback(server.host));
    });
}

void describe_tls_upstreams(const config::Config& config, std::vector<std::string>& lines) {
    std::vector<std::string> with_default;
    for (const auto& upstream : config.upstreams) {
        if (upstream.has_default_tls_protocol && upstream.protocol == base::Protocol::http1)
            with_default.push_back(upstream.name);
        const auto needs_handshakes = [&](const config::Route& route) {
            return &config.upstreams[route.upstream] == &upstream && needs_handshake_per_key(route, upstream);
        };
        if (std::ranges::none_of(config.routes, needs_handshakes)) continue;
        lines.push_back(fmt::format(
            "upstream '{}' needs a TLS handshake for each new key; the alternatives are protocol: auto, receipts: true "
            "and handoff: reuse, whose requirements are in deploy/docs/how-to/edge.md",
            upstream.name));
    }
    if (with_default.empty()) return;
    lines.push_back(fmt::format("using HTTP/1.1 for upstream '{}'; a gRPC or HTTP/2-only server needs protocol: auto",
                                fmt::join(with_default, "', '")));
}

}  // namespace

std::vector<std::string> startup_summary(const config::Config& config, std::uint16_t admin_port) {
    std::vector<std::string> lines;
    std::size_t routes = 0;
    for (const auto& route : config.routes) {
        if (route.enforced_methods.empty() || ++routes > max_summary_routes) continue;
        lines.push_back(route_summary(config, route));
    }
    if (routes == 0) lines.emplace_back("no route has an idempotency policy, so no request is protected");
    if (routes > max_summary_routes)
        lines.push_back(fmt::format("the console's Policies page lists all {} routes that have a policy", routes));
    describe_tls_upstreams(config, lines);
    if (config.store.is_none()) {
        lines.emplace_back("observing without a database; `oncegate report` and the console show repeated writes");
    } else {
        lines.push_back("storing records in " + store_location(config.store.url));
        if (!config.store.url.starts_with("sqlite:")) lines.back() += ", schema " + config.store.schema;
    }
    lines.push_back("the memory budget is " + config::size_text(config.server.limits.memory));
    lines.push_back(fmt::format("console at http://{}:{}/console", console_host(config.admin.bind), admin_port));
    return lines;
}

}  // namespace oncegate::server
