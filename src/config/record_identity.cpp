#include "config/record_identity.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/text/ascii.hpp"
#include "config/policy/settings.hpp"
#include "core/signature/rule.hpp"

namespace oncegate::config {
namespace {

bool is_same_scope_part(const core::ScopePart& a, const core::ScopePart& b) {
    const bool is_header = a.kind == core::ScopePart::Kind::header || a.kind == core::ScopePart::Kind::auth;
    return a.kind == b.kind && (is_header ? base::iequals(a.name, b.name) : a.name == b.name);
}

bool is_same_key_source(const std::vector<core::KeyLocation>& first, const std::vector<core::KeyLocation>& second) {
    return std::ranges::equal(first, second, [](const core::KeyLocation& a, const core::KeyLocation& b) {
        return a == b ||
               (a.kind == b.kind && a.kind == core::KeyLocation::Kind::header && base::iequals(a.name, b.name));
    });
}

/// Explains why `next`, which may be null, cannot find the record that `previous` wrote for a request.
std::optional<std::string> describe_move(const Route& previous, const Route* next, const std::string& method,
                                         const std::string& path) {
    // `mode: off` must remain available in an emergency, and it leaves the records usable.
    const bool covered = next != nullptr && next->policy &&
                         (next->policy->mode == core::Mode::off || std::ranges::count(next->enforced_methods, method));
    if (!covered) return fmt::format("{} {} would have no policy", method, path);
    auto setting = identity_difference(previous, *next);
    if (setting.empty() && has_kind(previous.policy->scope, core::ScopePart::Kind::path) &&
        (previous.match.canonical_path(path) != next->match.canonical_path(path) ||
         previous.match.exact_path != next->match.exact_path))
        setting = "match";
    if (setting.empty()) return std::nullopt;
    return fmt::format("{} {} would use route '{}' with a different {}{}", method, path, next->name, setting,
                       setting == "id" ? fmt::format(" (set id: {} to keep the keys)", previous.id()) : "");
}

const Route* first_route(const Config& config, std::string_view method, std::string_view host, std::string_view path,
                         const http::Fields& fields) {
    const auto found = std::ranges::find_if(
        config.routes, [&](const Route& route) { return route.match.matches(method, host, path, fields); });
    return found == config.routes.end() ? nullptr : &*found;
}

/// Routes the most general requests that match both `route` and `other` through both configurations. If an earlier
/// route takes such a request, it also takes every more specific one, so these examples cover all requests.
std::optional<std::string> find_move(const Config& previous, const Config& next, const Route& route,
                                     const http::RouteMatch& other) {
    const auto& host = other.matches_host(route.match.host) ? route.match.host : other.host;
    auto fields = other.headers;
    for (const auto field : route.match.headers) fields.set(field.name, field.value);
    const http::PathPattern any;
    for (const auto& path : route.match.path.value_or(any).common_examples(other.path.value_or(any))) {
        for (const auto& method : route.enforced_methods) {
            if (first_route(previous, method, host, path, fields) != &route) continue;
            const auto* successor = first_route(next, method, host, path, fields);
            if (auto reason = describe_move(route, successor, method, path)) return reason;
        }
    }
    return std::nullopt;
}

}  // namespace

std::string_view identity_difference(const Route& previous, const Route& next) {
    const auto& before = *previous.policy;
    const auto& after = *next.policy;
    const bool uses_id = has_kind(before.scope, core::ScopePart::Kind::route) || before.stores_requests();
    // The records that bind signed payloads to keys depend on the route's ID, whatever the scope is.
    const bool binds_payloads = previous.signature && !core::signature_covers_identity(*previous.signature, before);
    if ((uses_id || binds_payloads) && previous.id() != next.id()) return "id";
    if (!std::ranges::equal(before.scope, after.scope, is_same_scope_part)) return "scope";
    // An alternative at the end of the list applies only to requests that had no key before.
    if (std::ranges::mismatch(before.key.from, after.key.from, is_same_key_source).in1 != before.key.from.end())
        return "key.from";
    if (before.key.ignore_uuid_case != after.key.ignore_uuid_case) return "key.ignore_uuid_case";
    if (previous.jwt && next.jwt && !base::iequals(previous.jwt->header, next.jwt->header)) return "jwt.header";
    return {};
}

std::vector<IdentityChange> find_identity_changes(const Config& previous, const Config& next) {
    std::vector<IdentityChange> changes;
    for (const auto& route : previous.routes) {
        if (!route.policy || route.policy->mode != core::Mode::enforce) continue;
        // An entry that the operator forgot to remove must not acknowledge later changes.
        if (next.store.abandon_keys.contains(route.id()) && !previous.store.abandon_keys.contains(route.id())) continue;
        auto reason = find_move(previous, next, route, route.match);
        for (const auto& other : next.routes) {
            if (!reason) reason = find_move(previous, next, route, other.match);
        }
        if (reason) changes.push_back({&route, std::move(*reason)});
    }
    return changes;
}

}  // namespace oncegate::config
