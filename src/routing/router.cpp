#include "routing/router.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <numeric>
#include <ranges>
#include <span>

#include "base/text/ascii.hpp"
#include "core/key/key.hpp"
#include "core/key/source.hpp"
#include "routing/record_identity.hpp"

namespace oncegate::routing {

namespace {

constexpr auto implied_by_receipts =
    std::to_array<std::string_view>({"preset", "receipts", "unknown_outcome", "lease"});

/// Returns false if the variants of a request can have different records, as `POST /pay` and `POST /pay.json` have with
/// `path` in the scope.
bool variants_share_a_record(const core::Policy& policy) {
    using Kind = core::ScopePart::Kind;
    return !has_kind(policy.scope, Kind::path) && !has_kind(policy.scope, Kind::method);
}

/// Returns the values that the routes of a group have in common. Route::policy_values has every option that applies,
/// so a new option is compared without a change here.
std::vector<std::string_view> policy_group_key(const Route& route, std::span<const std::string_view> ignored) {
    std::vector<std::string_view> key;
    for (const auto& setting : route.policy_values) {
        if (!std::ranges::contains(ignored, setting.key)) key.emplace_back(setting.value);
    }
    if (has_kind(route.policy->scope, core::ScopePart::Kind::route)) key.emplace_back(route.id());
    return key;
}

/// Returns, for each route, the first route on which its requests have the same records, and whose policy differs only
/// in `ignored` settings. Among routes with equal settings, identity_difference() is symmetric and transitive, so a
/// route is compared only with the first route of a group.
std::vector<std::size_t> group_by_policy(const std::vector<Route>& routes, std::span<const std::string_view> ignored) {
    std::vector<std::size_t> groups(routes.size());
    std::iota(groups.begin(), groups.end(), std::size_t{0});
    std::map<std::vector<std::string_view>, std::vector<std::size_t>> groups_by_key;
    for (std::size_t index = 0; index < routes.size(); ++index) {
        const auto& route = routes[index];
        if (!route.policy || !variants_share_a_record(*route.policy)) continue;
        auto& similar = groups_by_key[policy_group_key(route, ignored)];
        const auto group = std::ranges::find_if(similar, [&](std::size_t first) {
            return routes[first].jwt == route.jwt && identity_difference(routes[first], route).empty();
        });
        if (group == similar.end()) {
            similar.push_back(index);
        } else {
            groups[index] = *group;
        }
    }
    return groups;
}

/// Returns the words that every variant of the route's paths contains: `v1` and `pay` for `/v1/{id}/Pay.json`. The
/// segments that `rewrite` replaces are omitted, because another route can reach the same handler without them.
std::vector<std::string> required_literals(const Route& route) {
    std::vector<std::string> literals;
    for (std::string_view rest = path_pattern(route).text(); !rest.empty();) {
        const auto segment = base::take_until(rest, '/');
        const auto stem = segment.substr(0, segment.find_first_of(";.%{*"));
        const bool is_replaced = route.rewrite.changes_paths() && route.rewrite.prefix.contains(stem);
        if (!stem.empty() && !is_replaced) literals.push_back(base::to_lower(stem));
    }
    return literals;
}

bool has_protection(const Route& route) {
    return route.authorize || route.signature || (route.policy && route.policy->mode == core::Mode::enforce);
}

}  // namespace

http::RouteTable make_route_table(const Config& config) {
    auto matches = config.routes | std::views::transform(&config::Route::match) | std::ranges::to<std::vector>();
    return http::RouteTable(std::move(matches));
}

bool has_key_in_head(const core::KeyRule& rule, const http::RequestHead& head) {
    const auto is_absent = [&](const core::KeyLocation& part) {
        return core::extract(part, head, {}).kind == core::ExtractedKey::Kind::absent;
    };
    return std::ranges::any_of(rule.from, [&](const auto& parts) { return std::ranges::none_of(parts, is_absent); });
}

Router::Router(const Config& config)
    : config_(config),
      table_(make_route_table(config)),
      policy_groups_(group_by_policy(config.routes, {})),
      groups_without_receipts_(group_by_policy(config.routes, implied_by_receipts)) {
    for (const auto& route : config.routes) {
        literals_.push_back(required_literals(route));
        if (has_protection(route)) protected_routes_.push_back(index_of(route));
        if (!route.match.headers.empty()) header_routes_.push_back(index_of(route));
        if (route.policy && route.policy->stores_requests()) delivery_routes_.push_back(index_of(route));
        if (route.policy) add_key_rule(route.policy->key);
    }
    index_literals();
}

void Router::add_key_rule(const core::KeyRule& rule) {
    const auto has_same_sources = [&](const core::KeyRule* other) { return other->from == rule.from; };
    if (std::ranges::none_of(key_rules_, has_same_sources)) key_rules_.push_back(&rule);
}

/// A path must contain all literals of a route, so the index needs only one. The rarest excludes the most routes:
/// `orders` rather than `v1` for `/v1/orders`.
void Router::index_literals() {
    std::map<std::string_view, std::size_t> uses;
    for (const auto& literals : literals_) {
        for (const auto& literal : literals) ++uses[literal];
    }
    for (const auto index : protected_routes_) {
        std::string_view rarest;
        for (const auto& literal : literals_[index]) {
            if (rarest.empty() || uses[literal] <= uses[rarest]) rarest = literal;
        }
        by_literal_.add(rarest, index);
    }
}

bool Router::has_same_policy(const Route& route, const Route& other) const {
    if (&route == &other) return true;
    // Each route that stores requests has its own queue.
    return !route.policy->stores_requests() && policy_groups_[index_of(route)] == policy_groups_[index_of(other)];
}

bool Router::only_adds_receipts(const Route& route, const Route& general) const {
    if (!has_exact_receipts(route) || route.policy->stores_requests()) return false;
    if (!general.policy || general.policy->receipts) return false;
    return groups_without_receipts_[index_of(route)] == groups_without_receipts_[index_of(general)] &&
           route.upstream == general.upstream && route.authorize == general.authorize &&
           route.signature == general.signature;
}

bool Router::has_literals(const Route& route, std::string_view folded_path) const {
    const auto is_in_path = [&](std::string_view literal) { return folded_path.contains(literal); };
    return std::ranges::all_of(literals_[index_of(route)], is_in_path);
}

std::vector<std::size_t> Router::candidates(std::string_view folded_path) const {
    auto found = by_literal_.find(folded_path);
    std::erase_if(found, [&](std::size_t index) { return !has_literals(config_.routes[index], folded_path); });
    return found;
}

bool Router::has_key_of_any_route(const http::RequestHead& head) const {
    return std::ranges::any_of(key_rules_, [&](const core::KeyRule* rule) { return has_key_in_head(*rule, head); });
}

}  // namespace oncegate::routing
