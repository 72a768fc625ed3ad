// The checks that involve several settings of a policy.

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "config/format.hpp"
#include "config/policy/layer.hpp"
#include "config/units.hpp"
#include "core/credentials/names.hpp"
#include "core/credentials/selection.hpp"
#include "core/credentials/supplement.hpp"

namespace oncegate::config {

namespace {

using core::Delivery;
using core::InFlightRule;
using core::KeyLocation;
using core::Policy;
using core::UnknownOutcomeRule;

void check_key(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& key = resolved.policy.key;
    const bool has_non_header_source = std::ranges::any_of(key.from, [](const auto& parts) {
        return std::ranges::any_of(parts, [](const KeyLocation& part) {
            return part.kind != KeyLocation::Kind::header && part.kind != KeyLocation::Kind::signed_content;
        });
    });
    if (has_non_header_source && key.syntax == core::KeySyntax::string) {
        errors.add(resolved.node_for("key.syntax", "key.from"),
                   "key.syntax: string applies only to headers; use 'bare' or 'any' for a key in the query or body");
    }
}

void check_labels(const ResolvedPolicy& resolved, Diagnostics& errors) {
    for (const auto& label : resolved.policy.record.labels) {
        const bool is_verified = label.source == core::LabelRule::Source::auth;
        if (label.source != core::LabelRule::Source::request && !is_verified) continue;
        if (!core::may_hold_secret(resolved.policy, label.location)) continue;
        errors.add(resolved.node_for("record.labels"),
                   "the label '{}' cannot use {}, because it may contain a credential", label.name,
                   is_verified ? yaml_text("auth:" + label.location.name) : yaml_text(label.location));
    }
}

void check_ignored_credentials(const ResolvedPolicy& resolved, Diagnostics& errors) {
    if (!resolved.is_explicit("credentials.ignore")) return;
    const auto& policy = resolved.policy;
    for (std::size_t index = 0; index < policy.credentials.ignore.size(); ++index) {
        if (const auto reason = core::why_ignore_has_no_effect(policy, index)) {
            errors.add(resolved.node_for("credentials.ignore"), "'{}' has no effect because {}",
                       part_name(policy.credentials.ignore[index]), *reason);
        }
    }
}

void check_in_flight(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& rule = resolved.policy.in_flight;
    if (rule.action == InFlightRule::Action::reject && resolved.is_explicit("in_flight.wait"))
        errors.add(resolved.node_for("in_flight.wait"), "has no effect unless in_flight.action is 'wait'");
    if (rule.action == InFlightRule::Action::wait && rule.wait.count() == 0 &&
        !resolved.is_explicit("in_flight.wait")) {
        errors.add(resolved.node_for("in_flight.action"),
                   "'wait' requires in_flight.wait, which sets the maximum waiting time");
    }
}

void check_statuses(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& record = resolved.policy.record;
    if (!record.free_statuses.overlaps(record.unknown_statuses)) return;
    core::StatusSet overlap;
    for (int status = 200; status < 600; ++status) {
        if (record.free_statuses.contains(status) && record.unknown_statuses.contains(status))
            overlap.add(status, status);
    }
    errors.add(resolved.node_for("record.unknown_statuses", "record.free_statuses"),
               "{} cannot be in both record.free_statuses and record.unknown_statuses", overlap.describe());
}

void check_times(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.ttl < policy.lease) {
        errors.add(resolved.node_for("ttl", "lease"), "ttl ({}) must not be shorter than lease ({})",
                   duration_text(policy.ttl), duration_text(policy.lease));
    }
    if (policy.after_ttl == core::AfterTtl::reject && policy.tombstone.count() == 0) {
        errors.add(resolved.node_for("after_ttl"),
                   "'reject' requires a non-zero 'tombstone' duration, which sets how long expired keys are retained");
    }
}

/// Returns true if the JSON pointer `inner` refers to a descendant of `outer`.
bool is_inside(const std::string& inner, const std::string& outer) {
    return inner.size() > outer.size() && inner.starts_with(outer) && inner[outer.size()] == '/';
}

/// Checks that each JSON pointer in `fingerprint.ignore` points inside a value that `fingerprint.include` selects.
/// Ignoring any other value would have no effect.
void check_ignore(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& rule = resolved.policy.fingerprint;
    if (rule.off || rule.ignore.empty()) return;
    const auto report = [&](const std::string& reason) { errors.add(resolved.node_for("fingerprint.ignore"), reason); };
    if (rule.body != core::BodyComparison::json) return report("requires fingerprint.body: json");
    using Kind = core::FingerprintPart::Kind;
    for (const auto& pointer : rule.ignore) {
        bool has_effect = false;
        for (const auto& part : rule.include) {
            const bool excludes_part =
                part.kind == Kind::json && (part.name == pointer || is_inside(part.name, pointer));
            if (excludes_part)
                return report(fmt::format("{} excludes all of json:{}, which is listed in fingerprint.include", pointer,
                                          part.name));
            has_effect =
                has_effect || part.kind == Kind::body || (part.kind == Kind::json && is_inside(pointer, part.name));
        }
        if (!has_effect)
            return report(pointer + " has no effect because it is not inside any part of fingerprint.include");
    }
}

/// Reports `fingerprint.body: json` if the fingerprint does not include the body.
void check_body_comparison(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& rule = resolved.policy.fingerprint;
    if (rule.off || rule.body != core::BodyComparison::json || !resolved.is_explicit("fingerprint.body")) return;
    if (!rule.ignore.empty()) return;  // If `fingerprint.ignore` is set, check_ignore() reports the conflict instead.
    using Kind = core::FingerprintPart::Kind;
    if (has_kind(rule.include, Kind::body) || has_kind(rule.include, Kind::json)) return;
    errors.add(resolved.node_for("fingerprint.body"),
               "has no effect because fingerprint.include does not contain 'body'");
}

/// Reports settings that conflict with `unknown_outcome: ask`, which makes the proxy ask the upstream whether it
/// executed a request whose response was lost.
void check_ask(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.unknown_outcome != core::UnknownOutcomeRule::ask) return;
    if (!resolved.is_explicit("ask")) return;
    const bool compound = std::ranges::any_of(policy.key.from, [](const auto& parts) { return parts.size() > 1; });
    const auto& node = resolved.node_for("ask");
    if (compound && !policy.ask.get.empty())
        errors.add(node, "cannot be used with a compound key (key.from.all) because {key} expands to a single value");
    std::string_view rest = policy.ask.get, name = "key";
    for (base::take_until(rest, '{'); !rest.empty() && name == "key"; base::take_until(rest, '{'))
        name = base::take_until(rest, '}');
    if (name == "key") return;
    const auto label = std::ranges::find(policy.record.labels, name, &core::LabelRule::name);
    if (label == policy.record.labels.end() || label->source != core::LabelRule::Source::request)
        return errors.add(node, "the only placeholder in ask.get is {key}, the idempotency key");
    // If the route kept its other endpoints, their requests would lack the new key and lose their protection.
    errors.add(node,
               "lookups by label were removed, because they could confirm another operation; remove ask and set "
               "unknown_outcome: hold, or, on a route for only this endpoint, replace {{{}}} with {{key}}, set "
               "key: {{ from: {} }}, and set ask.post to the path of the write",
               name, yaml_text(label->location));
}

void check_receipts(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (!policy.receipts) {
        if (policy.preset == "receipts")
            errors.add(resolved.node_for("receipts"),
                       "must be true with preset: receipts; use preset: lenient instead");
        // A file of 0.5.0 has this preset for a service that uses tokens, and that service would execute a retry again.
        if (policy.preset == "brandur")
            errors.add(resolved.node_for("receipts"),
                       "preset: brandur requires receipts: true; first make the upstream save receipts, as "
                       "deploy/docs/how-to/steps.md describes");
        return;
    }
    if (policy.unknown_outcome != UnknownOutcomeRule::retry)
        errors.add(resolved.node_for("unknown_outcome"), "must be 'retry' on a route with receipts");
    if (policy.store_down == core::StoreDown::pass) {
        errors.add(resolved.node_for("store_down"),
                   "'pass' cannot be combined with receipts because it forwards requests without an operation ID");
    }
}

/// Checks that the background retry delays in the `completer` block are shorter than `ttl`. Otherwise a stored request
/// would expire before the proxy sends it.
void check_completer_times(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    const auto check = [&](const char* label, milliseconds time) {
        if (time < policy.ttl) return;
        errors.add(resolved.node_for("completer", "ttl"), "{} ({}) must be shorter than ttl ({})", label,
                   duration_text(time), duration_text(policy.ttl));
    };
    check("completer.after", policy.completer->after);
    check("the maximum of completer.backoff", policy.completer->max_backoff);
}

/// Reports `in_flight.*` and `replay.*` settings that are explicitly set to a non-default value, because they have no
/// effect with `delivery: async`.
void check_async_replay_settings(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy defaults;
    for (const auto& setting : policy_settings()) {
        const bool affects_duplicates = setting.path.starts_with("in_flight.") || setting.path.starts_with("replay.");
        if (!affects_duplicates || !resolved.is_explicit(setting.path)) continue;
        if (setting.show(resolved.policy) == setting.show(defaults)) continue;
        errors.add(resolved.node_for(setting.path),
                   "has no effect with delivery: async because every duplicate receives the response configured in "
                   "'accepted'");
    }
}

void check_async(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.mode == core::Mode::observe) {
        errors.add(resolved.node_for("mode"),
                   "'observe' cannot be combined with delivery: async because it forwards every request immediately");
    }
    if (policy.unknown_outcome == UnknownOutcomeRule::ask || policy.unknown_outcome == UnknownOutcomeRule::fail) {
        errors.add(
            resolved.node_for("unknown_outcome", "delivery"),
            "delivery: async requires unknown_outcome to be 'retry', or 'hold' if a request must never be sent twice");
    }
    if (policy.store_down == core::StoreDown::pass) {
        errors.add(resolved.node_for("store_down"),
                   "'pass' cannot be combined with delivery: async because a request must be stored before it is "
                   "acknowledged; use 'reject'");
    }
    if (policy.max_in_flight_per_scope > 0U) {
        errors.add(resolved.node_for("max_in_flight_per_scope"),
                   "has no effect with delivery: async because requests are queued instead of forwarded");
    }
    check_async_replay_settings(resolved, errors);
}

void check_delivery(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.mode == core::Mode::off) return;
    if (policy.completer) check_completer_times(resolved, errors);
    if (policy.delivery == Delivery::async) return check_async(resolved, errors);
    if (policy.completer && policy.unknown_outcome != UnknownOutcomeRule::retry) {
        errors.add(resolved.node_for("completer"),
                   "requires unknown_outcome: retry because 'completer' enables background retries of requests that "
                   "may already have been executed");
    }
    for (const auto* path : {"accepted", "order"}) {
        if (resolved.is_explicit(path)) errors.add(resolved.node_for(path), "has no effect unless delivery is 'async'");
    }
}

/// Reports settings that would send a gRPC client a response without a gRPC status.
void check_grpc_policy(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (!policy.grpc || policy.mode == core::Mode::off) return;
    if (policy.delivery == Delivery::async) {
        errors.add(resolved.node_for("delivery"),
                   "'async' cannot be combined with preset: grpc because the acknowledgment is not a gRPC response");
    }
    if (policy.unknown_outcome == UnknownOutcomeRule::ask) {
        errors.add(resolved.node_for("unknown_outcome"),
                   "'ask' cannot be combined with preset: grpc because an outcome probe is not a gRPC call");
    }
}

}  // namespace

void check_combinations(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    check_key(resolved, errors);
    check_labels(resolved, errors);
    check_ignored_credentials(resolved, errors);
    check_in_flight(resolved, errors);
    check_statuses(resolved, errors);
    check_times(resolved, errors);
    check_ask(resolved, errors);
    check_receipts(resolved, errors);
    check_body_comparison(resolved, errors);
    if (resolved.is_explicit("ask") && policy.unknown_outcome != core::UnknownOutcomeRule::ask) {
        errors.add(resolved.node_for("ask"), "has no effect unless unknown_outcome is 'ask'");
    }
    if (policy.unknown_outcome == core::UnknownOutcomeRule::ask && !resolved.is_explicit("ask")) {
        errors.add(resolved.node_for("unknown_outcome"),
                   "'ask' requires a path at which the proxy can query the upstream for a request's outcome; add ask: "
                   "{ get: \"/path/{key}\" }");
    }
    check_ignore(resolved, errors);
    check_delivery(resolved, errors);
    check_grpc_policy(resolved, errors);
}

}  // namespace oncegate::config
