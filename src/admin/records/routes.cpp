#include "admin/records/routes.hpp"

#include <algorithm>
#include <utility>

#include "admin/records/lookup.hpp"
#include "core/credentials/binding.hpp"
#include "core/delivery/dead_letter.hpp"
#include "core/delivery/retry_schedule.hpp"
#include "routing/selection.hpp"

namespace oncegate::admin {

namespace {

/// Returns the head of the summarized request, with the headers that it had if `route` received it.
http::RequestHead summarized_head(const core::RequestSummary& summary, const config::Route& route) {
    http::RequestHead head;
    head.method = summary.method;
    head.target = summary.path;
    head.fields = route.match.headers;
    head.fields.set("Host", summary.host);
    // The route of an unusual path can depend on whether the request has a key.
    for (const auto& alternative : route.policy->key.from) {
        for (const auto& part : alternative) {
            if (part.kind == core::KeyLocation::Kind::header) head.fields.set(part.name, "key");
        }
    }
    return head;
}

/// Returns the first route with the ID of `route` whose name differs at most in a trailing slash. `--receipts` creates
/// such a pair for each path, and the operator knows only the spelling that the option had.
const config::Route* first_of_pair(const config::Config& config, const config::Route* route) {
    return &*std::ranges::find_if(config.routes, [&](const config::Route& other) {
        return other.id() == route->id() &&
               (other.name == route->name || other.name + '/' == route->name || other.name == route->name + '/');
    });
}

}  // namespace

bool delivers(const config::Route& route, const core::Record& record) {
    return route.id() == record.route && route.policy && route.policy->stores_requests();
}

bool allows_duplicates(const config::Config& config, const core::Record& record) {
    if (core::may_outlive_receipt(record)) return false;
    return std::ranges::any_of(config.routes, [&](const config::Route& found) {
        return delivers(found, record) && !core::sends_once(*found.policy, record.fingerprint);
    });
}

RecordRoutes::RecordRoutes(std::shared_ptr<const config::Config> config) : config_(std::move(config)) {}

std::string RecordRoutes::name_of(const core::Record& record) const {
    const auto routes = routes_of(record);
    return routes.size() == 1 ? routes.front()->name : record.route;
}

bool RecordRoutes::belongs_to(const core::Record& record, std::string_view name) const {
    const auto* named = find_keyed_route(*config_, name);
    const auto routes = routes_of(record);
    if (named == nullptr || named->name != name || routes.empty()) return record.route == name;
    return std::ranges::contains(routes, first_of_pair(*config_, named));
}

core::Delivery RecordRoutes::delivery_of(const core::Record& record) const {
    const auto routes = routes_of(record);
    return routes.empty() ? core::Delivery::sync : routes.front()->policy->delivery;
}

std::vector<std::string> RecordRoutes::missing_labels(const core::Record& record,
                                                      const core::RequestSummary& summary) const {
    const auto routes = routes_of(record);
    std::vector<std::string> names;
    if (routes.empty()) return names;
    for (const auto& rule : routes.front()->policy->record.labels) {
        if (!std::ranges::contains(summary.labels, rule.name, &core::Label::name)) names.push_back(rule.name);
    }
    return names;
}

std::vector<const config::Route*> RecordRoutes::routes_of(const core::Record& record) const {
    std::vector<const config::Route*> routes;
    for (const auto& route : config_->routes) {
        if (route.policy && route.id() == record.route) routes.push_back(&route);
    }
    if (routes.size() <= 1) return routes;
    const auto summary = core::decode_summary(record.summary);
    if (!summary) return {};
    if (!router_) router_.emplace(*config_);
    const bool has_operation_id = record.fingerprint.operation.has_value();
    std::erase_if(routes, [&](const config::Route* route) {
        // A summary can have a shortened path. An operator must not take such a record for one that is safe to release.
        if (route->policy->receipts && !has_operation_id) return true;
        const auto selected = routing::select_route(*router_, summarized_head(*summary, *route)).route;
        return !selected || &config_->routes[*selected] != route;
    });
    for (auto*& route : routes) route = first_of_pair(*config_, route);
    return routes;
}

}  // namespace oncegate::admin
