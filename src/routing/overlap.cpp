#include "routing/overlap.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <utility>

#include "base/text/ascii.hpp"
#include "http/target.hpp"
#include "routing/record_identity.hpp"
#include "routing/selection.hpp"
#include "routing/shared_scope.hpp"

namespace oncegate::routing {

namespace {

enum class OverlapKind : std::uint8_t { header, alias, spelling, order, head, unsigned_method };

/// A path of a protected route, and the path under which another route forwards to the same handler.
struct AliasPath {
    std::string own;
    std::string other;
};

/// The state that the comparisons of one protected route share.
struct OverlapSearch {
    const Router& router;
    const MatchIndex& matches;
    std::set<OverlapKind> reported{};
    /// By the method, and the other route's pattern and rewrite. The routes of many hosts usually have the same ones.
    std::map<std::array<std::string_view, 4>, std::vector<AliasPath>> aliases{};
};

/// Compares a protected route with one other route.
class RoutePair {
 public:
    RoutePair(OverlapSearch& search, const Route& route, const Route& other)
        : search_(search), route_(route), other_(other) {}

    /// Returns a warning with an example request if the other route bypasses the policy, authorization or signature.
    /// The text can be empty if its kind has been reported.
    std::optional<std::pair<OverlapKind, std::string>> find_overlap() const {
        const auto& methods = route_.match.methods.empty() ? router_.table().methods() : route_.match.methods;
        const bool has_access_rule = route_.authorize || route_.signature || route_.jwt;
        for (const auto& method : methods) {
            if (!has_access_rule && !route_.deduplicates(method)) continue;
            if (auto warning = find_by_header(method)) return std::pair(OverlapKind::header, *warning);
            if (auto warning = find_by_alias(method)) return std::pair(OverlapKind::alias, *warning);
            if (auto warning = find_by_spelling(method)) return std::pair(OverlapKind::spelling, *warning);
            if (auto warning = find_by_order(method)) return std::pair(OverlapKind::order, *warning);
        }
        if (auto warning = find_by_head()) return std::pair(OverlapKind::head, *warning);
        if (auto warning = find_unsigned_method()) return std::pair(OverlapKind::unsigned_method, *warning);
        return std::nullopt;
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
                "routes the same id, scope and key.from{}",
                route_.name, method, path, other_.name, abandons_keys);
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
        const bool is_declared = other_prefix || !other_.match.host.empty();
        const auto& paths = alias_paths(method);
        const auto setting = paths.empty() ? std::string_view() : alias_setting(method, is_declared);
        if (setting.empty()) return std::nullopt;
        for (const auto& [path, alias] : paths) {
            if (!selects(other_, method, alias, other_.match.host)) continue;
            if (search_.reported.contains(OverlapKind::alias)) return std::string();  // The text is expensive.
            return fmt::format("route '{}': {} {} {}also reaches the upstream's {} through route '{}', which {}{}",
                               route_.name, method, alias, other_host ? "with another Host " : "",
                               route_.rewrite.apply(path).value_or(path), other_.name,
                               alias_consequence(method, alias, setting, is_declared),
                               other_host ? "; set match.exact: host if the upstream serves the hosts separately" : "");
        }
        return std::nullopt;
    }

    /// Returns the most general paths that select the protected route and that the other route's pattern can reach.
    const std::vector<AliasPath>& alias_paths(const std::string& method) const {
        const auto [cached, is_new] =
            search_.aliases.try_emplace({method, pattern(other_).text(), other_.rewrite.prefix, other_.rewrite.to});
        auto& paths = cached->second;
        if (!is_new) return paths;
        const auto own = translate(other_, route_, pattern(other_).text());
        const auto parsed = http::PathPattern::parse(own.value_or(pattern(route_).text()));
        if (!parsed) return paths;
        for (const auto& path : pattern(route_).common_examples(*parsed)) {
            const auto alias = translate(route_, other_, path);
            if (alias && selects(route_, method, path, route_.match.host)) paths.push_back({path, *alias});
        }
        return paths;
    }

    /// Names the protection that such a request lacks, or returns an empty view if the operator can expect that.
    /// `is_declared` is true if the other route names the host or prefix.
    std::string_view alias_setting(std::string_view method, bool is_declared) const {
        const bool covers = covers_paths(route_, other_);
        auto setting = skipped_authentication();
        if (setting.empty() && (is_declared || covers)) setting = skipped_setting(method);
        if (setting.empty()) setting = replaced_authentication();
        if (setting.empty() && is_declared && !covers && route_.deduplicates(method) &&
            !identity_difference(route_, other_).empty())
            setting = "the idempotency policy";
        return setting;
    }

    /// Describes what happens to such a request for `path`.
    std::string alias_consequence(std::string_view method, const std::string& path, std::string_view setting,
                                  bool is_declared) const {
        const bool is_counterpart = is_declared && covers_paths(route_, other_);
        if (is_counterpart && skipped_setting(method).empty()) return fmt::format("replaces {} with its own", setting);
        if (is_rejected(method, path)) return fmt::format("skips {}, so such requests receive 400", setting);
        return fmt::format(
            "skips {}; such requests are forwarded without that protection, so add a route for {} with the same "
            "protection before route '{}'",
            setting, path, other_.name);
    }

    /// Returns true if the proxy rejects a request for `path` on the other route that has the key of the first route.
    bool is_rejected(std::string_view method, const std::string& path) const {
        http::RequestHead head;
        head.method = method;
        head.target = path + '?';
        head.fields = other_.match.headers;
        head.fields.set("Host", other_.match.host);
        if (route_.policy) {
            for (const auto& part : route_.policy->key.from.front()) {
                if (part.kind == core::KeyLocation::Kind::header) head.fields.set(part.name, "key");
                if (part.kind == core::KeyLocation::Kind::query) head.target += part.name + "=key&";
            }
        }
        return select_route(router_, head).bypass.has_value();
    }

    /// Looks for a route that is forwarded although many frameworks pass its path to the protected handler.
    std::optional<std::string> find_by_spelling(const std::string& method) const {
        if (route_.match.exact_path || !spells_out_variant(route_, other_)) return std::nullopt;
        const auto setting = unapplied_setting(method);
        if (setting.empty() || !share_a_server(config_, route_, other_)) return std::nullopt;
        if (!selects(other_, method, pattern(other_).text())) return std::nullopt;
        const bool changes_ids = route_.policy && has_kind(route_.policy->scope, core::ScopePart::Kind::path);
        return fmt::format(
            "route '{}': many frameworks treat {} like {}, but route '{}' skips {}; set match.exact: path if the "
            "upstream distinguishes them{}",
            route_.name, pattern(other_).text(), pattern(route_).text(), other_.name, setting,
            changes_ids ? abandons_keys : "");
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
            return fmt::format("route '{}': {} {} uses the earlier route '{}', which skips {}; {}", route_.name, method,
                               path, other_.name, setting, order_remedy(method));
        }
        return std::nullopt;
    }

    /// After a change of the order, the requests no longer have the protections or the records of the other route.
    std::string order_remedy(std::string_view method) const {
        std::string remedy = "change their order";
        if (const auto lost = RoutePair(search_, other_, route_).unapplied_setting(method); !lost.empty())
            remedy += fmt::format(", and give route '{}' the protections that it would then skip, such as {}",
                                  route_.name, lost);
        if (other_.deduplicates(method) &&
            (!route_.deduplicates(method) || !identity_difference(other_, route_).empty()))
            remedy += abandons_keys;
        return remedy;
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

    /// Looks for a method with which an event avoids the signature check through a later, more general route. Many
    /// receivers, such as PHP scripts, ignore the method. Removing `match.methods` is not the remedy, because it also
    /// changes the methods of the policy, which can lose keys.
    std::optional<std::string> find_unsigned_method() const {
        if (!route_.signature || other_.signature || other_.authorize || &other_ < &route_) return std::nullopt;
        if (!share_a_server(config_, route_, other_) || covers_paths(route_, other_)) return std::nullopt;
        for (const auto& path : pattern(route_).common_examples(pattern(other_))) {
            for (const auto method : http::common_methods) {
                if (route_.match.matches_method(method) || !selects(other_, method, path)) continue;
                return fmt::format(
                    "route '{}': {} {} uses route '{}', which skips the signature check; directly after route '{}', "
                    "add a "
                    "copy with another name and without match.methods and idempotency; if the sender verifies the "
                    "endpoint with an unsigned GET, also add an earlier route for only that method and path",
                    route_.name, method, path, other_.name, route_.name);
            }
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
        for (const auto index : search_.matches.for_request(host, path)) {
            const auto& candidate = config_.routes[index];
            if (candidate.match.matches(method, host, path, route.match.headers)) return &candidate == &route;
        }
        return false;
    }

    static const http::PathPattern& pattern(const Route& route) { return path_pattern(route); }

    OverlapSearch& search_;
    const Router& router_ = search_.router;
    const Config& config_ = router_.config();
    const Route& route_;
    const Route& other_;
};

}  // namespace

OverlapFinder::OverlapFinder(const Config& config) : router_(config) {
    std::map<std::string, std::size_t> numbers;
    for (const auto& route : config.routes) {
        matches_.add(route.match);
        auto& stems = stems_.emplace_back();
        if (route.rewrite.changes_paths()) continue;  // Its handler can be that of any other pattern.
        for (const auto& segment : path_pattern(route).segments()) {
            const auto stem = base::to_lower(segment.substr(0, segment.find_first_of(".;")));
            const bool is_any = stem.empty() || segment == "{}" || segment.contains("%");
            stems.push_back(is_any ? 0 : numbers.try_emplace(stem, numbers.size() + 1).first->second);
        }
    }
}

std::vector<std::string> OverlapFinder::find(const Route& route) const {
    std::vector<std::string> messages;
    if (route.enforced_methods.empty() && !route.authorize && !route.signature && !route.jwt) return messages;
    const auto& routes = router_.config().routes;
    const auto& own = stems_[static_cast<std::size_t>(&route - routes.data())];
    const auto resembles = [](std::size_t a, std::size_t b) { return a == b || a == 0 || b == 0; };
    OverlapSearch search{router_, matches_};
    for (std::size_t index = 0; index < routes.size(); ++index) {
        const auto& stems = stems_[index];
        const auto common = std::min(std::ssize(own), std::ssize(stems));
        if (!std::equal(own.begin(), own.begin() + common, stems.begin(), resembles)) continue;
        auto overlap = RoutePair(search, route, routes[index]).find_overlap();
        if (overlap && search.reported.insert(overlap->first).second) messages.push_back(std::move(overlap->second));
    }
    return messages;
}

}  // namespace oncegate::routing
