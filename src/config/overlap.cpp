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
            if (auto warning = find_by_alias(method)) return warning;
            if (auto warning = find_by_spelling(method)) return warning;
            if (auto warning = find_by_order(method)) return warning;
        }
        return find_by_head();
    }

 private:
    /// Looks for a request whose headers alone decide between the two routes. The routes need not share a server,
    /// because two versions of a service usually share their data.
    std::optional<std::string> find_by_header(const std::string& method) const {
        if (route_.match.headers == other_.match.headers) return std::nullopt;
        for (const auto& path : pattern(route_).common_examples(pattern(other_))) {
            if (!selects(route_, method, path) || !selects(other_, method, path)) continue;
            if (const auto setting = unapplied_setting(method); !setting.empty()) {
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

    /// Looks for a request of the other route that reaches a handler of the protected route, because the routes share a
    /// server and differ only in their host or rewritten prefix.
    std::optional<std::string> find_by_alias(const std::string& method) const {
        const bool other_host = route_.match.host != other_.match.host;
        const bool other_prefix = route_.rewrite != other_.rewrite;
        if (!other_host && !other_prefix) return std::nullopt;
        if (!share_a_server(config_, route_, other_) || is_exception(route_, other_)) return std::nullopt;
        if (route_.match.exact_host && (other_host || route_.host != other_.host)) return std::nullopt;
        const auto consequence = alias_consequence(method, other_prefix || !other_.match.host.empty());
        const auto own = translate(other_, route_, pattern(other_).text());
        const auto parsed = http::PathPattern::parse(own.value_or(pattern(route_).text()));
        if (consequence.empty() || !parsed) return std::nullopt;
        for (const auto& path : pattern(route_).common_examples(*parsed)) {
            const auto alias = translate(route_, other_, path);
            if (!alias || !selects(route_, method, path, route_.match.host) ||
                !selects(other_, method, *alias, other_.match.host))
                continue;
            return fmt::format("route '{}': {} {} {}also reaches the upstream's {} through route '{}', which {}{}",
                               route_.name, method, *alias, other_host ? "with another Host " : "",
                               route_.rewrite.apply(path).value_or(path), other_.name, consequence,
                               other_host ? "; set match.exact: host if the upstream serves the hosts separately" : "");
        }
        return std::nullopt;
    }

    /// Describes what happens to such a request, or returns an empty string if the operator can expect it.
    /// `is_declared` is true if the other route names the host or prefix.
    std::string alias_consequence(std::string_view method, bool is_declared) const {
        const bool covers = covers_paths(route_, other_);
        const bool is_counterpart = is_declared && covers;
        auto setting = skipped_authentication();
        if (setting.empty() && (is_declared || covers)) setting = skipped_setting(method);
        if (setting.empty()) setting = replaced_authentication();
        if (setting.empty() && is_declared && !covers && route_.deduplicates(method) &&
            !identity_difference(route_, other_).empty())
            setting = "the idempotency policy";
        if (setting.empty()) return {};
        if (is_counterpart && skipped_setting(method).empty()) return fmt::format("replaces {} with its own", setting);
        return fmt::format("skips {}, so such requests receive 400", setting);
    }

    /// Looks for a route that is forwarded although many frameworks pass its path to the protected handler.
    std::optional<std::string> find_by_spelling(const std::string& method) const {
        if (route_.match.exact_path || !spells_out_variant(route_, other_)) return std::nullopt;
        const auto setting = unapplied_setting(method);
        if (setting.empty() || !share_a_server(config_, route_, other_)) return std::nullopt;
        if (!selects(other_, method, pattern(other_).text())) return std::nullopt;
        return fmt::format(
            "route '{}': many frameworks treat {} like {}, but route '{}' skips {}; set match.exact: path if the "
            "upstream distinguishes them",
            route_.name, pattern(other_).text(), pattern(route_).text(), other_.name, setting);
    }

    /// Looks for a request of the protected route that an earlier route takes, although that route is not written as an
    /// exception to it: it also matches other paths.
    std::optional<std::string> find_by_order(const std::string& method) const {
        if (&other_ >= &route_ || !other_.match.matches_host(route_.match.host)) return std::nullopt;
        if (route_.rewrite != other_.rewrite || covers_paths(route_, other_)) return std::nullopt;
        const auto setting = unapplied_setting(method);
        if (setting.empty()) return std::nullopt;
        for (const auto& path : pattern(route_).common_examples(pattern(other_))) {
            if (!selects(other_, method, path)) continue;
            return fmt::format("route '{}': {} {} uses the earlier route '{}', which skips {}; change their order",
                               route_.name, method, path, other_.name, setting);
        }
        return std::nullopt;
    }

    /// Looks for a HEAD request that would reach the protected GET handler through the other route.
    std::optional<std::string> find_by_head() const {
        const auto setting = skipped_authentication();
        if (setting.empty() || route_.match.matches_method("HEAD")) return std::nullopt;
        for (const auto& path : pattern(route_).common_examples(pattern(other_))) {
            if (!selects(route_, "GET", path) || !selects(other_, "HEAD", path)) continue;
            return fmt::format(
                "route '{}': HEAD {} receives 400, because route '{}' skips {}; add HEAD to match.methods", route_.name,
                path, other_.name, setting);
        }
        return std::nullopt;
    }

    /// Returns the path on the route `to` that reaches the upstream like `path` on the route `from`.
    static std::optional<std::string> translate(const Route& from, const Route& to, const std::string& path) {
        return to.rewrite.inverse().apply(from.rewrite.apply(path).value_or(path));
    }

    /// Names the protection that only the first route has, or returns an empty view.
    std::string_view skipped_setting(std::string_view method) const {
        if (route_.deduplicates(method) && !other_.deduplicates(method)) return "the idempotency policy";
        return share_a_server(config_, route_, other_) ? skipped_authentication() : "";
    }

    /// Like skipped_setting(), but also names authentication that the other route configures differently.
    std::string_view unapplied_setting(std::string_view method) const {
        const auto setting = skipped_setting(method);
        return setting.empty() && share_a_server(config_, route_, other_) ? replaced_authentication() : setting;
    }

    std::string_view skipped_authentication() const {
        if (route_.authorize && !other_.authorize) return "authorize";
        return route_.signature && !other_.signature ? "the signature check" : "";
    }

    /// Names the authentication that both routes have with different settings, or returns an empty view.
    std::string_view replaced_authentication() const {
        if (route_.authorize && route_.authorize != other_.authorize) return "authorize";
        if (route_.signature && route_.signature != other_.signature) return "the signature check";
        return route_.jwt && route_.jwt != other_.jwt ? "the JWT check" : "";
    }

    /// The result is symmetric, so it is reported only for the earlier route.
    bool uses_other_records(std::string_view method) const {
        return &route_ < &other_ && route_.deduplicates(method) && other_.deduplicates(method) &&
               !(identity_difference(route_, other_).empty() && identity_difference(other_, route_).empty());
    }

    bool selects(const Route& route, std::string_view method, std::string_view path) const {
        const auto& host = other_.match.matches_host(route_.match.host) ? route_.match.host : other_.match.host;
        return selects(route, method, path, host);
    }

    bool selects(const Route& route, std::string_view method, std::string_view path, std::string_view host) const {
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
