#include "config/overlap.hpp"

#include <fmt/format.h>

#include "config/coverage.hpp"
#include "config/record_identity.hpp"

namespace oncegate::config {
namespace {

/// Compares a protected route with one other route.
class RoutePair {
 public:
    RoutePair(const Config& config, const http::RouteTable& table, const Route& route, const Route& other)
        : config_(config), table_(table), route_(route), other_(other) {}

    std::optional<std::string> find_overlap() const {
        const auto& methods = route_.match.methods.empty() ? table_.methods() : route_.match.methods;
        for (const auto& method : methods) {
            if (auto warning = find_by_header(method)) return warning;
            if (auto warning = find_by_rewrite(method)) return warning;
        }
        return std::nullopt;
    }

 private:
    /// Looks for a request whose headers alone decide between the two routes. The routes need not share a server,
    /// because two versions of a service usually share their data.
    std::optional<std::string> find_by_header(const std::string& method) const {
        if (route_.match.headers == other_.match.headers) return std::nullopt;
        for (const auto& path : pattern(route_).common_examples(pattern(other_))) {
            if (!selects(route_, method, path) || !selects(other_, method, path)) continue;
            if (const auto setting = skipped_setting(method); !setting.empty()) {
                return fmt::format("route '{}': {} {} with other headers uses route '{}', which skips {}", route_.name,
                                   method, path, other_.name, setting);
            }
            if (!uses_other_records(method)) continue;
            return fmt::format(
                "route '{}': a retry of {} {} with other headers uses route '{}' and is executed again; give both "
                "routes the same id, scope and key.from",
                route_.name, method, path, other_.name);
        }
        return std::nullopt;
    }

    /// Looks for a path of the other route that reaches the upstream as the most general path of the protected route.
    std::optional<std::string> find_by_rewrite(const std::string& method) const {
        const auto setting = skipped_setting(method);
        if (route_.rewrite == other_.rewrite || setting.empty() || !share_a_server(config_, route_, other_))
            return std::nullopt;
        for (const auto& path : pattern(route_).common_examples(pattern(route_))) {
            const auto upstream_path = route_.rewrite.apply(path).value_or(path);
            const auto alias = other_.rewrite.inverse().apply(upstream_path);
            if (!alias || !selects(route_, method, path) || !selects(other_, method, *alias)) continue;
            return fmt::format("route '{}': {} {} also reaches the upstream's {} through route '{}', which skips {}",
                               route_.name, method, *alias, upstream_path, other_.name, setting);
        }
        return std::nullopt;
    }

    /// Names the protection that only the first route has, or returns an empty view.
    std::string_view skipped_setting(std::string_view method) const {
        if (route_.deduplicates(method) && !other_.deduplicates(method)) return "the idempotency policy";
        if (!share_a_server(config_, route_, other_)) return {};
        if (route_.authorize && !other_.authorize) return "authorize";
        return route_.signature && !other_.signature ? "the signature check" : "";
    }

    /// The result is symmetric, so it is reported only for the earlier route.
    bool uses_other_records(std::string_view method) const {
        return &route_ < &other_ && route_.deduplicates(method) && other_.deduplicates(method) &&
               !(identity_difference(route_, other_).empty() && identity_difference(other_, route_).empty());
    }

    bool selects(const Route& route, std::string_view method, std::string_view path) const {
        const auto& host = other_.match.matches_host(route_.match.host) ? route_.match.host : other_.match.host;
        const auto index = table_.find(method, host, path, route.match.headers);
        return index && &config_.routes[*index] == &route;
    }

    static http::PathPattern pattern(const Route& route) { return route.match.path.value_or(http::PathPattern()); }

    const Config& config_;
    const http::RouteTable& table_;
    const Route& route_;
    const Route& other_;
};

}  // namespace

std::vector<std::string> find_overlaps(const Config& config) {
    const auto table = make_route_table(config);
    std::vector<std::string> warnings;
    for (const auto& route : config.routes) {
        for (const auto& other : config.routes) {
            if (auto warning = RoutePair(config, table, route, other).find_overlap())
                warnings.push_back(std::move(*warning));
        }
    }
    return warnings;
}

}  // namespace oncegate::config
