#include "routing/shared_scope.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "core/delivery/retry_schedule.hpp"
#include "core/key/canonical.hpp"
#include "routing/relations.hpp"

namespace oncegate::routing {

namespace {

/// `mode: observe` counts, so that a file remains valid when the operator starts to enforce its policies.
bool reads_keys(const Route& route) { return route.policy && route.policy->mode != core::Mode::off; }

bool omits_scope(const Route& route) { return !route.sets_explicitly("scope"); }

bool have_equal_scopes(const Route& a, const Route& b) {
    const auto is_equal = [](const core::ScopePart& x, const core::ScopePart& y) {
        return x.kind == y.kind && base::iequals(x.name, y.name);
    };
    return reads_keys(a) && reads_keys(b) && std::ranges::equal(a.policy->scope, b.policy->scope, is_equal);
}

bool share_a_scope(const Route& a, const Route& b) {
    return have_equal_scopes(a, b) && !has_kind(a.policy->scope, core::ScopePart::Kind::route);
}

const std::string& path_text(const Route& route) { return path_pattern(route).text(); }

/// Returns true if the operator has made a value of the body or the query a key. The sources of presets are tokens that
/// a client generates for each operation.
bool uses_application_ids(const Route& route) {
    using Kind = core::KeyLocation::Kind;
    return route.sets_explicitly("key.from") && std::ranges::any_of(route.policy->key.from, [](const auto& parts) {
               return !has_kind(parts, Kind::header) && !has_kind(parts, Kind::signed_content);
           });
}

/// Returns true if the routes serve different operations, but the same key selects the same record on both.
bool share_keys_between_operations(const Route& a, const Route& b) {
    using Kind = core::ScopePart::Kind;
    if (!have_equal_scopes(a, b) || spells_out_variant(a, b) || spells_out_variant(b, a)) return false;
    const auto& scope = a.policy->scope;
    // Routes with one ID and the same key sources are declared to serve the same operations.
    if (a.id() == b.id() ? a.policy->key.from == b.policy->key.from : has_kind(scope, Kind::route)) return false;
    const bool path_differs = path_text(a) != path_text(b);
    const bool method_differs =
        std::ranges::find_first_of(a.enforced_methods, b.enforced_methods) == a.enforced_methods.end();
    const bool is_separated = (path_differs && has_kind(scope, Kind::path)) ||
                              (method_differs && has_kind(scope, Kind::method)) ||
                              (a.match.host != b.match.host && has_kind(scope, Kind::host));
    return (path_differs || method_differs) && !is_separated;
}

bool fingerprint_has(const Route& route, core::FingerprintPart::Kind kind) {
    return !route.policy->fingerprint.off && has_kind(route.policy->fingerprint.include, kind);
}

/// Returns the property of the policy for which each endpoint needs its own keys, or an empty string.
std::string why_keys_need_an_endpoint(const Route& route) {
    const auto& policy = *route.policy;
    if (policy.credentials.for_events || policy.preset == "toss") return "preset: " + policy.preset;
    // A message that takes over the record of another route would be queued for that route.
    if (policy.delivery == core::Delivery::async) return "delivery: async";
    return fingerprint_has(route, core::FingerprintPart::Kind::path) ? "" : "a fingerprint that omits the path";
}

/// Returns true if the route matches only host names that a fingerprint distinguishes from all others.
bool has_qualified_host(const Route& route) {
    http::RequestHead head;
    head.target = "/";
    head.fields.set("Host", route.match.host);
    return !core::canonical_host(head).empty();
}

/// Returns true if a request on one route can have the scope and the fingerprint of a request on the other.
bool have_equal_requests(const Route& a, const Route& b) {
    using InScope = core::ScopePart::Kind;
    using InFingerprint = core::FingerprintPart::Kind;
    const auto compares = [&](InScope in_scope, InFingerprint in_fingerprint) {
        return has_kind(a.policy->scope, in_scope) ||
               (fingerprint_has(a, in_fingerprint) && fingerprint_has(b, in_fingerprint));
    };
    const auto& first_path = path_pattern(a);
    const auto& second_path = path_pattern(b);
    const bool sees_path = compares(InScope::path, InFingerprint::path);
    if (sees_path && first_path.common_examples(second_path).empty()) return false;
    const bool sees_method = compares(InScope::method, InFingerprint::method);
    const bool sees_host =
        has_kind(a.policy->scope, InScope::host) ||
        (compares(InScope::host, InFingerprint::host) && (has_qualified_host(a) || has_qualified_host(b)));
    if (sees_method && std::ranges::find_first_of(a.enforced_methods, b.enforced_methods) == a.enforced_methods.end())
        return false;
    if (sees_host && !a.match.matches_host(b.match.host) && !b.match.matches_host(a.match.host)) return false;
    // Equal requests use the same route, unless a value that is not compared selects it.
    return a.match.headers != b.match.headers || (!sees_host && a.match.host != b.match.host) ||
           (!sees_method && a.enforced_methods != b.enforced_methods) ||
           (!sees_path && first_path.text() != second_path.text());
}

/// Returns the name of a setting that gives the routes different services or access rules, or an empty view.
std::string_view service_difference(const Route& a, const Route& b) {
    if (a.upstream != b.upstream) return "upstream";
    // A route must be able to verify its callers without a new scope, even if another one serves anonymous requests.
    // The fingerprint then keeps the other route from replaying its records.
    const bool verifies_callers =
        !a.policy->credentials.verified_by.empty() || !b.policy->credentials.verified_by.empty();
    const bool needs_equal_rules = !verifies_callers || have_equal_requests(a, b);
    if (needs_equal_rules && a.authorize != b.authorize) return "authorize";
    if (needs_equal_rules && a.jwt != b.jwt) return "jwt";
    return a.signature != b.signature ? "signature" : "";
}

/// Returns the name of a setting with which equal requests are different operations or have different callers, or an
/// empty view.
std::string_view operation_difference(const Route& a, const Route& b) {
    if (a.host != b.host) return "host";
    if (a.rewrite != b.rewrite) return "rewrite";
    if (a.request_headers != b.request_headers) return "headers.request";
    const auto is_equal = [](const core::CredentialPart& x, const core::CredentialPart& y) {
        return x.kind == y.kind && x.name == y.name;
    };
    const auto& first = a.policy->credentials;
    const auto& second = b.policy->credentials;
    const bool has_same_callers = std::ranges::is_permutation(first.include, second.include, is_equal) &&
                                  std::ranges::is_permutation(first.ignore, second.ignore, is_equal);
    if (!has_same_callers) return "credentials";
    if (a.match.host != b.match.host) return "match.host";
    return a.match.headers != b.match.headers ? "match.headers" : "";
}

}  // namespace

std::optional<std::string> default_scope_error(const Route& route) {
    if (!reads_keys(route) || !omits_scope(route)) return std::nullopt;
    const auto reason = why_keys_need_an_endpoint(route);
    if (reason.empty()) return std::nullopt;
    return fmt::format(
        "scope is required with {}; use a scope such as [route, caller] to separate the keys of different clients, or "
        "[route] if all clients share one scope",
        reason);
}

std::optional<std::string> shared_scope_error(const Route& earlier, const Route& route) {
    if (!share_a_scope(earlier, route) || (!omits_scope(earlier) && !omits_scope(route))) return std::nullopt;
    for (const auto* each : {&earlier, &route}) {
        if (const auto reason = why_keys_need_an_endpoint(*each); !reason.empty()) {
            return fmt::format(
                "routes '{}' and '{}' would share their keys, which is unsafe with {}; add route to the scope of '{}'",
                earlier.name, route.name, reason, each->name);
        }
    }
    auto setting = service_difference(earlier, route);
    if (setting.empty() && have_equal_requests(earlier, route)) setting = operation_difference(earlier, route);
    if (setting.empty()) return std::nullopt;
    return fmt::format(
        "routes '{}' and '{}' differ in {}, so they cannot share the default scope; set scope: [route, \"caller?\"] "
        "on the route that you are adding",
        earlier.name, route.name, setting);
}

std::optional<std::string> shared_scope_warning(const Route& earlier, const Route& route) {
    if (!share_a_scope(earlier, route) || earlier.id() == route.id() || !have_equal_requests(earlier, route))
        return std::nullopt;
    // routing/warnings has a separate message for these routes.
    if (core::receives_events(*earlier.policy) && core::receives_events(*route.policy)) return std::nullopt;
    auto setting = service_difference(earlier, route);
    if (setting.empty()) setting = operation_difference(earlier, route);
    if (setting.empty()) return std::nullopt;
    // With `route` in the scope, routes that a header selects would cause the warning about a retry with other headers.
    const auto* separation = earlier.match.headers == route.match.headers
                                 ? "add route to the scope"
                                 : "give them the same id and add header:NAME? to both scopes for each matched header";
    return fmt::format(
        "route '{}': a request can receive a replay from route '{}', which differs in {}; give both routes the same "
        "id if they serve the same operations; otherwise, {}{}",
        route.name, earlier.name, setting, separation, abandons_keys);
}

std::optional<std::string> ScopeGroups::add(const std::vector<Route>& routes, const Route& route) {
    const auto index = size_++;
    if (!share_a_scope(route, route)) return std::nullopt;
    const bool omits = omits_scope(route);
    std::optional<std::string> message;
    auto first = index;
    Group* own = nullptr;
    for (auto& group : groups_) {
        const auto& member = routes[group.members.front()];
        if (!share_a_scope(member, route)) continue;
        // service_difference() permits other access rules beside a route that verifies callers, but only for that pair.
        const bool has_equal_rules = member.authorize == route.authorize && member.jwt == route.jwt;
        if (group.omits_scope == omits && has_equal_rules && service_difference(member, route).empty() &&
            operation_difference(member, route).empty()) {
            // If the policy of one of these routes needs an explicit scope, default_scope_error() reports that.
            own = &group;
            continue;
        }
        if (&check_ == &shared_scope_error && !omits && !group.omits_scope) continue;
        for (const auto other : group.members) {
            if (other > first) break;
            if (auto found = check_(routes[other], route)) {
                message = std::move(found);
                first = other;
            }
        }
    }
    if (own == nullptr) own = &groups_.emplace_back(Group{omits, {}});
    own->members.push_back(index);
    return message;
}

std::optional<std::string> shared_ids_warning(const Config& config, const Route& route) {
    if (!uses_application_ids(route)) return std::nullopt;
    for (const auto& other : config.routes) {
        if (&other >= &route || !uses_application_ids(other) || !share_keys_between_operations(other, route)) continue;
        return fmt::format(
            "route '{}': its keys share a scope with those of route '{}', so a value such as 17 that was used on one "
            "route is rejected on the other; random keys, such as UUIDs, need no change; give both the same id and "
            "key.from if they serve one operation; otherwise, {}{}",
            route.name, other.name,
            route.id() == other.id() ? "give each its own id and a scope with route" : "add route to both scopes",
            abandons_keys);
    }
    if (has_kind(route.policy->scope, core::ScopePart::Kind::path) || !path_text(route).ends_with("/**"))
        return std::nullopt;
    return fmt::format(
        "route '{}': all of its paths share a scope, so a value such as 17 that was used as a key on one path is "
        "rejected on the others; random keys, such as UUIDs, need no change; for other keys, add method and path to "
        "the scope{}",
        route.name, abandons_keys);
}

}  // namespace oncegate::routing
