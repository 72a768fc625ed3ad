#include "config/coverage.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "config/format.hpp"
#include "config/load/forwarding.hpp"
#include "config/policy/settings.hpp"
#include "config/record_identity.hpp"
#include "core/key/key.hpp"
#include "core/key/source.hpp"
#include "http/authority.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::config {
namespace {

bool has_key_in_head(const core::KeyRule& rule, const http::RequestHead& head) {
    const auto is_absent = [&](const core::KeyLocation& part) { return core::extract(part, head, {}).is_absent(); };
    return std::ranges::any_of(rule.from, [&](const auto& parts) { return std::ranges::none_of(parts, is_absent); });
}

/// Compares one request with the routes that it did not select.
class BypassCheck {
 public:
    BypassCheck(const Config& config, const http::RouteTable& table, std::size_t selected,
                const http::RequestHead& head)
        : config_(config), table_(table), selected_(config.routes[selected]), head_(head) {}

    /// Returns the reason to reject the request if the upstream executes it as `method`.
    std::optional<std::string> find(std::string_view method) {
        const bool overridden = method != head_.method;
        for (std::size_t index = 0; index < config_.routes.size(); ++index) {
            const auto& route = config_.routes[index];
            const bool same_host = route.match.matches_host(host_);
            // The selected route takes precedence over later routes, unless a dot segment can lead out of it.
            if (same_host && !overridden && &route >= &selected_ && is_plain_) continue;
            if ((!overridden && &route == &selected_) || !route.match.matches_method(method)) continue;
            if (!same_host && !is_reachable_by_other_host(route)) continue;
            if (!(same_host && skips_authorization(route)) && !skips_signature(route, same_host) &&
                !skips_policy(route, method, same_host))
                continue;
            if (!route.match.resembles_headers(head_.fields) || !resembles_path(route)) continue;
            const auto first =
                table_.find(method, same_host ? host_ : route.match.host, http::normalise_path(path_), head_.fields);
            if (first && *first < index && is_exception(config_.routes[*first], route)) continue;
            if (overridden)
                return fmt::format("A method override is not allowed here. Send the request as {}.", method);
            if (!same_host) return fmt::format("This request must be sent to the host {}.", route.match.host);
            if (!route.match.matches_headers(head_.fields)) {
                const auto name = [](const http::FieldView& field) { return std::string(field.name); };
                return fmt::format("Send {} exactly once and in the documented form, and do not list it in Connection.",
                                   comma_separated(route.match.headers, name));
            }
            return fmt::format(
                "The path is a variant of {}. Send it in exactly that form, with the same case and slashes and without "
                "a suffix.",
                route.match.path.value_or(http::PathPattern()).text());
        }
        return std::nullopt;
    }

 private:
    /// Most applications ignore Host. Two hosts that each have their own policy are separate virtual hosts, however.
    bool is_reachable_by_other_host(const Route& route) const {
        const bool is_virtual_host = selected_.policy && !selected_.match.matches_host(route.match.host);
        return !route.match.exact_host && !is_virtual_host && share_a_server(config_, route, selected_);
    }

    bool skips_authorization(const Route& route) const {
        return route.authorize && route.authorize != selected_.authorize;
    }

    bool skips_signature(const Route& route, bool same_host) const {
        if (!route.signature || route.signature == selected_.signature) return false;
        // A signed route for all paths of one host must not block all paths of the other hosts.
        return same_host || (!selected_.signature && route.match.path && route.match.path->text() != "/**");
    }

    bool skips_policy(const Route& route, std::string_view method, bool same_host) const {
        if (!route.deduplicates(method)) return false;
        const auto& key = route.policy->key;
        // The body is not read yet, so it may contain a key, and a signed payload serves as a key itself. That alone
        // must not block every path of another host.
        const bool uses_body = core::reads_body(key) || route.signature.has_value();
        const bool names_path = route.match.path && route.match.path->text() != "/**";
        const bool applies = (same_host && key.required == core::KeyRule::Required::yes) ||
                             (uses_body && (same_host || names_path)) || has_key_in_head(key, head_);
        return applies && !finds_same_record(route);
    }

    bool finds_same_record(const Route& route) const {
        if (!selected_.deduplicates(head_.method)) return false;
        if (&route == &selected_) return true;
        using Kind = core::ScopePart::Kind;
        const auto& scope = route.policy->scope;
        return !has_kind(scope, Kind::path) && !has_kind(scope, Kind::method) &&
               identity_difference(route, selected_).empty();
    }

    bool resembles_path(const Route& route) {
        const auto& pattern = route.match.path;
        if (!pattern) return true;
        if (route.match.exact_path) return pattern->matches(http::normalise_path(path_));
        const auto resembles = [&](const http::PathSegments& segments) { return pattern->resembles(segments); };
        if (std::ranges::none_of(interpretations(), resembles)) return pattern->matches(path_);
        const auto& own = selected_.match.path;
        if (own && own->text().ends_with("/**") && !pattern->text().ends_with("/**")) return true;
        // A route for `/files.upload` shows that this path is a separate endpoint and not a variant of `/files`.
        return !own || !own->matches(path_) || pattern->matches(path_) ||
               !resembles(http::lenient_segments(own->text())) || pattern->matches(own->text());
    }

    /// Returns true if `earlier` takes the request away from `route` however the upstream interprets the path. That is
    /// not the case for `/public/..;/admin`.
    bool is_exception(const Route& earlier, const Route& route) {
        if (is_plain_ || route.match.exact_path || !earlier.match.path) return true;
        return std::ranges::all_of(interpretations(), [&](const http::PathSegments& segments) {
            return earlier.match.path->resembles(segments) ||
                   (route.match.path && !route.match.path->resembles(segments));
        });
    }

    const std::vector<http::PathSegments>& interpretations() {
        if (interpretations_.empty()) interpretations_ = http::path_interpretations(path_);
        return interpretations_;
    }

    const Config& config_;
    const http::RouteTable& table_;
    const Route& selected_;
    const http::RequestHead& head_;
    std::string_view host_ = http::extract_host(http::effective_host(head_));
    std::string_view path_ = http::split_target(head_.target).path;
    bool is_plain_ = std::ranges::none_of(path_, [](char c) { return c == '.' || c == '%' || c == ';'; });
    std::vector<http::PathSegments> interpretations_;  ///< Computed on first use; most requests do not need them.
};

}  // namespace

bool share_a_server(const Config& config, const Route& a, const Route& b) {
    const auto& servers = config.upstreams[a.upstream].servers;
    return std::ranges::find_first_of(servers, config.upstreams[b.upstream].servers) != servers.end();
}

http::RouteTable make_route_table(const Config& config) {
    std::vector<http::RouteMatch> matches;
    for (const auto& route : config.routes) matches.push_back(route.match);
    return http::RouteTable(std::move(matches));
}

std::optional<std::string> find_bypass(const Config& config, const http::RouteTable& table, std::size_t selected,
                                       const http::RequestHead& head) {
    if (config.routes[selected].rewrite.changes_paths() &&
        !http::PrefixRewrite::is_safe_path(http::split_target(head.target).path))
        return "The path must not contain a '.' or '..' segment, or a segment that starts with a backslash.";
    BypassCheck check(config, table, selected, head);
    for (const auto method : http::method_overrides(head, table.methods())) {
        if (auto reason = check.find(method)) return reason;
    }
    return check.find(head.method);
}

bool has_key_header(const http::RequestHead& head) {
    return head.fields.contains("Idempotency-Key") || head.fields.contains("X-Idempotency-Key");
}

bool expects_deduplication(const Config& config, const http::RequestHead& head) {
    if (is_safe_method(head.method)) return false;
    const auto has_key = [&](const Route& route) { return route.policy && has_key_in_head(route.policy->key, head); };
    return has_key_header(head) || std::ranges::any_of(config.routes, has_key);
}

std::optional<std::vector<core::ScopeValue>> canonical_scope(const Route& route, const http::RequestHead& head,
                                                             const std::vector<core::ScopeValue>& scope) {
    std::optional<std::vector<core::ScopeValue>> canonical;
    for (std::size_t i = 0; i < scope.size(); ++i) {
        const auto kind = route.policy->scope[i].kind;
        std::string value;
        if (kind == core::ScopePart::Kind::path) value = route.match.canonical_path(scope[i].value.value_or(""));
        if (kind == core::ScopePart::Kind::method) {
            const auto methods = http::method_overrides(head, route.enforced_methods);
            if (!methods.empty()) value = methods.front();
        }
        if (value.empty() || value == scope[i].value) continue;
        if (!canonical) canonical = scope;
        (*canonical)[i].value = std::move(value);
    }
    return canonical;
}

}  // namespace oncegate::config
