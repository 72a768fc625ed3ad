#include "routing/relations.hpp"

#include <algorithm>

#include "base/cidr.hpp"
#include "base/text/ascii.hpp"

namespace oncegate::routing {

namespace {

bool is_same_server(const base::Endpoint& a, const base::Endpoint& b) {
    if (!a.unix_path.empty() || !b.unix_path.empty()) return a.unix_path == b.unix_path;
    const auto name = [](std::string_view host) {
        if (host.ends_with('.')) host.remove_suffix(1);
        return base::is_loopback(host) || host == "0.0.0.0" || host == "::" ? "localhost" : host;
    };
    return a.port == b.port && (a.host == b.host || base::iequals(name(a.host), name(b.host)));
}

}  // namespace

const http::PathPattern& path_pattern(const Route& route) {
    static const http::PathPattern any;
    return route.match.path ? *route.match.path : any;
}

bool is_subtree(const Route& route) { return path_pattern(route).text().ends_with("/**"); }

bool has_exact_receipts(const Route& route) { return route.match.exact_path && route.policy && route.policy->receipts; }

std::optional<std::string> client_path(const Route& route, std::string_view upstream_path) {
    const auto& [prefix, to] = route.rewrite;
    if (prefix == to) return std::string(upstream_path);
    if (!base::iequals(upstream_path.substr(0, to.size()), to)) return std::nullopt;
    const auto rest = upstream_path.substr(to.size());
    if (!rest.empty() && rest.find_first_of("/.") != 0) return std::nullopt;
    return prefix.empty() && rest.empty() ? "/" : std::string(prefix).append(rest);
}

bool share_a_server(const Config& config, const Route& a, const Route& b) {
    if (a.upstream == b.upstream) return true;
    const auto& servers = config.upstreams[a.upstream].servers;
    return std::ranges::find_first_of(servers, config.upstreams[b.upstream].servers, is_same_server) != servers.end();
}

bool covers_paths(const Route& route, const Route& other) {
    const auto& text = path_pattern(other).text();
    const auto path = client_path(route, other.rewrite.apply(text).value_or(text));
    return path && path_pattern(route).matches(*path) && (is_subtree(route) || !is_subtree(other));
}

bool is_exception(const Route& route, const Route& other) {
    return &other < &route && route.match.matches_host(other.match.host) &&
           path_pattern(route).matches(path_pattern(other).text()) && covers_paths(route, other) &&
           !covers_paths(other, route);
}

bool has_edits_of(const Route& route, const Route& origin, const std::string& target) {
    return route.host == origin.host && route.forwarding_headers == origin.forwarding_headers &&
           route.request_headers == origin.request_headers &&
           route.rewrite.apply(target).value_or(target) == origin.rewrite.apply(target).value_or(target);
}

bool spells_out_variant(const Route& route, const Route& other) {
    const auto& text = path_pattern(other).text();
    return (is_subtree(route) || !is_subtree(other)) && route.rewrite == other.rewrite &&
           !path_pattern(route).matches(text) && path_pattern(route).respell(text);
}

}  // namespace oncegate::routing
