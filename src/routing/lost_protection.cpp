#include "routing/lost_protection.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

namespace oncegate::routing {
namespace {

RecordSearch search_for_keys(const RouteIdentity& route) {
    using core::State;
    RecordSearch search{{route.id}, {State::in_flight, State::unknown, State::completed, State::not_replayable}};
    if (route.keeps_tombstones) search.states.push_back(State::tombstone);
    return search;
}

/// Returns a warning if `route` may have stored requests, and no route of `next` delivers them.
std::optional<ProtectionWarning> queue_warning(const RouteIdentity& route, const config::Config& next) {
    // The ID is stored for a route that stores requests, but also for every route whose scope contains it.
    if (!route.keys.route_id) return std::nullopt;
    bool is_switched_off = false;
    for (const auto& other : next.routes) {
        if (other.id() != route.id || !other.policy) continue;
        if (other.policy->mode == core::Mode::enforce && other.policy->stores_requests()) return std::nullopt;
        is_switched_off = is_switched_off || other.policy->mode != core::Mode::enforce;
    }
    ProtectionWarning warning;
    warning.search = {{route.id}, {core::State::in_flight, core::State::unknown}, !route.has_completer};
    if (route.scope_has_route && !route.has_completer && !route.is_async)
        warning.condition = ProtectionWarning::Condition::has_records;
    if (is_switched_off) {
        warning.text = fmt::format(
            "route '{}' is switched off, so its queued requests are not delivered; when it is switched on again, they "
            "can repeat a request or overwrite a newer event that has passed in the meantime; before you switch it on, "
            "check each of them as deploy/docs/how-to/upgrade.md#restore-the-protection describes",
            route.id);
    } else {
        warning.text = fmt::format(
            "route '{}' no longer has delivery: async or a completer, so its queued requests are not delivered, and "
            "become dead letters after about ten minutes; restore the route until its queue is empty",
            route.id);
    }
    return warning;
}

}  // namespace

std::vector<ProtectionWarning> protection_warnings(const std::vector<RouteIdentity>& previous,
                                                   const config::Config& next) {
    const auto routes = route_identities(next);
    std::vector<ProtectionWarning> warnings;
    for (const auto& route : previous) {
        if (route.mode != core::Mode::enforce) continue;
        const auto change = find_identity_change(route, routes);
        if (!change.suspension.empty()) {
            warnings.push_back({fmt::format("route '{}' has lost its protection: {}, so its retries execute again; to "
                                            "protect it, use mode: enforce",
                                            route.id, change.suspension),
                                search_for_keys(route), ProtectionWarning::Condition::switch_off});
        }
        if (!change.removal.empty()) {
            warnings.push_back({fmt::format("route '{}' was removed, but may have unexpired keys: {}; to protect them, "
                                            "restore the route",
                                            route.id, change.removal),
                                search_for_keys(route)});
        }
        if (auto warning = queue_warning(route, next)) warnings.push_back(std::move(*warning));
    }
    return warnings;
}

}  // namespace oncegate::routing
