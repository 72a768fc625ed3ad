// Policy settings for the lifecycle of a key: mode, concurrent duplicates, leases, unknown outcomes, expiry and store
// outages.

#include <fmt/format.h>

#include "config/format.hpp"
#include "config/policy/settings.hpp"
#include "config/units.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "core/policy/enum_names.hpp"

namespace oncegate::config {

namespace {

using core::AfterTtl;
using core::InFlightRule;
using core::Mode;
using core::Policy;
using core::StoreDown;
using core::UnknownOutcome;

const Choice<Mode> modes{core::named_values<Mode>()};
const Choice<InFlightRule::Action> actions{core::named_values<InFlightRule::Action>()};
const Choice<UnknownOutcome> outcomes{core::named_values<UnknownOutcome>()};
const Choice<AfterTtl> after_ttl_actions{core::named_values<AfterTtl>()};
const Choice<StoreDown> store_down_actions{core::named_values<StoreDown>()};

bool duplicates_wait(const Policy& policy) { return policy.in_flight.action == InFlightRule::Action::wait; }

void read_scope_limit(const Node& node, Diagnostics& errors, Policy& policy) {
    auto& limit = policy.max_in_flight_per_scope;
    if (node.text == "auto") {
        limit.reset();
    } else if (node.text == "off") {
        limit = 0;
    } else if (node.text.find_first_not_of("0123456789") != std::string::npos) {
        errors.add(node, "must be auto, off or a number of requests");
    } else {
        limit = Integer{}(node, errors);
    }
}

std::string show_scope_limit(const Policy& policy) {
    const auto& limit = policy.max_in_flight_per_scope;
    if (policy.delivery == core::Delivery::async) return {};
    if (!limit) return "auto";
    return *limit == 0 ? "off" : std::to_string(*limit);
}

/// Reads a status code, class or range, or a list of them.
std::optional<core::StatusSet> one_or_more_statuses(const Node& node, Diagnostics& errors) {
    return status_set(one_or_more(node, errors, "must contain at least one status"), errors);
}

void read_ask(const Node& node, Diagnostics& errors, Policy& policy) {
    const auto errors_before = errors.count();
    Section section(node, errors);
    core::AskRule rule;
    if (const Node* get = section.find("get")) {
        rule.get = text(*get, errors).value_or("");
        const bool valid = rule.get.starts_with('/') && rule.get.find("{key}") != std::string::npos &&
                           rule.get.find_first_of(" #\t\r\n") == std::string::npos;
        if (!rule.get.empty() && !valid) {
            errors.add(*get, "must be a path that contains {key}, such as /payments/by-key/{key}");
        }
    }
    section.read("done", rule.done, one_or_more_statuses);
    section.read("not_done", rule.not_done, one_or_more_statuses);
    section.read("not_done_after", rule.not_done_after, Duration{});
    section.finish();
    if (errors.count() == errors_before && rule.done.overlaps(rule.not_done)) {
        errors.add(node, "a status code cannot be in both ask.done and ask.not_done");
    }
    policy.ask = std::move(rule);
}

/// Formats the `ask` block, which configures the GET request that asks the upstream whether it executed an earlier
/// request. Returns an empty string unless the policy has `unknown_outcome: ask` and sets `ask.get`.
std::string show_ask(const Policy& policy) {
    if (policy.ask.get.empty() || policy.unknown_outcome != UnknownOutcome::ask) return {};
    return fmt::format("{{get: {}, done: {}, not_done: {}, not_done_after: {}}}", yaml_text(policy.ask.get),
                       yaml_text(policy.ask.done), yaml_text(policy.ask.not_done),
                       duration_text(policy.ask.not_done_after));
}

}  // namespace

std::vector<Setting> mode_settings() { return {field<&Policy::mode>("mode", modes)}; }

std::vector<Setting> lifecycle_settings() {
    return {
        field<&Policy::in_flight, &InFlightRule::action>("in_flight.action", actions),
        shown_if(duplicates_wait, field<&Policy::in_flight, &InFlightRule::wait>("in_flight.wait", Duration{})),
        field<&Policy::in_flight, &InFlightRule::retry_after>("in_flight.retry_after", Duration{}),
        {"max_in_flight_per_scope", read_scope_limit, show_scope_limit},
        field<&Policy::lease>("lease", Duration{}),
        field<&Policy::unknown_outcome>("unknown_outcome", outcomes),
        {"ask", read_ask, show_ask},
        field<&Policy::ttl>("ttl", Duration{}),
        field<&Policy::after_ttl>("after_ttl", after_ttl_actions),
        field<&Policy::tombstone>("tombstone", Duration{}),
        field<&Policy::store_down>("store_down", store_down_actions),
        field<&Policy::suspect_window>("suspect_window", Duration{}),
        field<&Policy::expose_token>("expose_token", flag),
        field<&Policy::status_endpoint>("status_endpoint", flag),
    };
}

}  // namespace oncegate::config
