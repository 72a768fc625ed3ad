#include "config/policy/validate.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "config/units.hpp"
#include "core/key/key.hpp"
#include "core/record/scope.hpp"

namespace oncegate::config {

namespace {

using core::Delivery;
using core::InFlightRule;
using core::KeyLocation;
using core::Policy;
using core::UnknownOutcome;

void check_key(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& key = resolved.policy.key;
    if (key.min_length > key.max_length) {
        errors.add(resolved.node_for("key.min_length", "key.max_length"),
                   "key.min_length {} is above key.max_length {}", key.min_length, key.max_length);
    }
    const bool elsewhere = std::ranges::any_of(key.from, [](const auto& parts) {
        return std::ranges::any_of(parts,
                                   [](const KeyLocation& part) { return part.kind != KeyLocation::Kind::header; });
    });
    if (elsewhere && key.syntax == core::KeySyntax::string) {
        errors.add(resolved.node_for("key.syntax", "key.from"),
                   "syntax string is for header fields; a key from elsewhere needs key.syntax: bare or any");
    }
}

void check_in_flight(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& rule = resolved.policy.in_flight;
    for (const auto* path : {"in_flight.wait", "in_flight.waiters"}) {
        if (rule.action != InFlightRule::Action::reject || !resolved.is_explicit(path)) continue;
        errors.add(resolved.node_for(path), "has no effect without in_flight.action: wait");
    }
    if (rule.action == InFlightRule::Action::wait && rule.wait.count() == 0 &&
        !resolved.is_explicit("in_flight.wait")) {
        errors.add(resolved.node_for("in_flight.action"), "wait needs in_flight.wait, the longest time to wait");
    }
}

void check_statuses(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& record = resolved.policy.record;
    if (!record.free_statuses.overlaps(record.unknown_statuses)) return;
    core::StatusSet both;
    for (int status = 200; status < 600; ++status) {
        if (record.free_statuses.contains(status) && record.unknown_statuses.contains(status)) both.add(status, status);
    }
    errors.add(resolved.node_for("record.unknown_statuses", "record.free_statuses"),
               "{} would be in record.free_statuses and in record.unknown_statuses; a status has one meaning",
               both.describe());
}

void check_times(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.ttl < policy.lease) {
        errors.add(resolved.node_for("ttl", "lease"), "ttl {} is below lease {}", duration_text(policy.ttl),
                   duration_text(policy.lease));
    }
    if (policy.after_ttl == core::AfterTtl::reject && policy.tombstone.count() == 0) {
        errors.add(resolved.node_for("after_ttl"),
                   "reject needs tombstone, the time for which an expired key is remembered");
    }
}

/// Whether `inner` leads into what `outer` leads to.
bool is_inside(const std::string& inner, const std::string& outer) {
    return inner.size() > outer.size() && inner.starts_with(outer) && inner[outer.size()] == '/';
}

/// What is left out must be a piece of something that is compared.
void check_ignore(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& rule = resolved.policy.fingerprint;
    if (rule.off || rule.ignore.empty()) return;
    const auto report = [&](const std::string& reason) { errors.add(resolved.node_for("fingerprint.ignore"), reason); };
    if (rule.body != core::BodyComparison::json) return report("works on JSON only; it needs fingerprint.body: json");
    using Kind = core::FingerprintPart::Kind;
    for (const auto& pointer : rule.ignore) {
        bool has_effect = false;
        for (const auto& part : rule.include) {
            const bool whole = part.kind == Kind::json && (part.name == pointer || is_inside(part.name, pointer));
            if (whole)
                return report(fmt::format("{} leaves out all of json:{}, which include names", pointer, part.name));
            has_effect =
                has_effect || part.kind == Kind::body || (part.kind == Kind::json && is_inside(pointer, part.name));
        }
        if (!has_effect) return report(pointer + " has no effect: nothing that include names holds it");
    }
}

/// Another comparison than the default, of a body that takes no part.
void check_body_comparison(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& rule = resolved.policy.fingerprint;
    if (rule.off || rule.body == core::BodyComparison::bytes || !resolved.is_explicit("fingerprint.body")) return;
    if (!rule.ignore.empty()) return;  // check_ignore() says it of what is ignored
    using Kind = core::FingerprintPart::Kind;
    if (has_kind(rule.include, Kind::body) || has_kind(rule.include, Kind::json)) return;
    errors.add(resolved.node_for("fingerprint.body"), "has no effect: body is not in fingerprint.include");
}

/// `{key}` stands for one text: a compound key has several.
void check_ask(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.unknown_outcome != core::UnknownOutcome::ask) return;
    if (policy.expose_token) {
        errors.add(resolved.node_for("expose_token", "unknown_outcome"),
                   "ask and expose_token do not go together: a question takes the key from the attempt that it is "
                   "about, whose upstream could then not record its answer; write unknown_outcome: retry, or hold");
    }
    if (!resolved.is_explicit("ask")) return;
    const bool compound = std::ranges::any_of(policy.key.from, [](const auto& parts) { return parts.size() > 1; });
    if (compound) errors.add(resolved.node_for("ask"), "{key} cannot stand for a key of several parts (key.from: all)");
}

/// A question about a key is a GET of its own: it has no body, and another method and path than the request it is
/// about.
void check_status_endpoint(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (!policy.status_endpoint) return;
    const auto report = [&](const std::string& reason) { errors.add(resolved.node_for("status_endpoint"), reason); };
    if (core::reads_content(policy.key)) report("needs a key in a header or in the query; key.from looks into bodies");
    for (const auto& part : policy.scope) {
        const bool of_the_request =
            part.kind == core::ScopePart::Kind::method || part.kind == core::ScopePart::Kind::path;
        if (of_the_request) report("cannot find keys whose scope has " + core::name_of(part));
    }
}

/// A kept request must come to its turn while its key lives.
void check_completer_times(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    const auto check = [&](const char* what, milliseconds time) {
        if (time < policy.ttl) return;
        errors.add(resolved.node_for("completer", "ttl"), "the completer's {} {} is not below ttl {}", what,
                   duration_text(time), duration_text(policy.ttl));
    };
    check("after", policy.completer->after);
    check("longest backoff", policy.completer->backoff_longest);
}

/// Written, and not what it is anyway.
void check_async_replay_settings(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy defaults;
    for (const auto& setting : policy_settings()) {
        const bool about_duplicates = setting.path.starts_with("in_flight.") || setting.path.starts_with("replay.");
        if (!about_duplicates || !resolved.is_explicit(setting.path)) continue;
        if (setting.show(resolved.policy) == setting.show(defaults)) continue;
        errors.add(resolved.node_for(setting.path),
                   "has no effect with delivery: async, where each duplicate gets the accepted answer");
    }
}

void check_async(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.mode == core::Mode::shadow) {
        errors.add(resolved.node_for("mode"),
                   "shadow forwards every request at once; delivery: async cannot be tried out that way");
    }
    if (policy.unknown_outcome == UnknownOutcome::ask || policy.unknown_outcome == UnknownOutcome::fail) {
        errors.add(resolved.node_for("unknown_outcome", "delivery"),
                   "delivery: async needs unknown_outcome: retry, or hold when nothing may be sent twice");
    }
    if (policy.store_down == core::StoreDown::pass) {
        errors.add(resolved.node_for("store_down"),
                   "delivery: async acknowledges what is stored; without its store there is nothing to pass");
    }
    check_async_replay_settings(resolved, errors);
    if (policy.order && policy.expose_token) {
        errors.add(resolved.node_for("expose_token", "order"),
                   "order and expose_token do not go together: an answer that the upstream records itself comes past "
                   "the order");
    }
}

void check_delivery(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.mode == core::Mode::off) return;
    if (policy.completer) check_completer_times(resolved, errors);
    if (policy.delivery == Delivery::async) return check_async(resolved, errors);
    if (policy.completer && policy.unknown_outcome != UnknownOutcome::retry) {
        errors.add(resolved.node_for("completer"),
                   "sends again what may have been done; that needs unknown_outcome: retry");
    }
    for (const auto* path : {"accepted", "order"}) {
        if (resolved.is_explicit(path)) errors.add(resolved.node_for(path), "has no effect without delivery: async");
    }
}

}  // namespace

void check_combinations(const ResolvedPolicy& resolved, Diagnostics& errors) {
    const Policy& policy = resolved.policy;
    if (policy.scope.empty() && policy.mode != core::Mode::off && !resolved.is_explicit("scope")) {
        errors.add(*resolved.block,
                   "scope must be written: it says whose key it is, such as [route, header:Authorization]; "
                   "[route] when all clients share one scope");
    }
    check_key(resolved, errors);
    check_in_flight(resolved, errors);
    check_statuses(resolved, errors);
    check_times(resolved, errors);
    check_ask(resolved, errors);
    check_body_comparison(resolved, errors);
    if (policy.suspect_window.count() > 0 && policy.fingerprint.off) {
        errors.add(resolved.node_for("suspect_window"), "compares fingerprints, and fingerprint is off");
    }
    if (resolved.is_explicit("ask") && policy.unknown_outcome != core::UnknownOutcome::ask) {
        errors.add(resolved.node_for("ask"), "has no effect without unknown_outcome: ask");
    }
    if (policy.unknown_outcome == core::UnknownOutcome::ask && !resolved.is_explicit("ask")) {
        errors.add(resolved.node_for("unknown_outcome"), "ask needs the block ask: { get: \"/path/{key}\" }");
    }
    check_ignore(resolved, errors);
    check_delivery(resolved, errors);
    check_status_endpoint(resolved, errors);
}

}  // namespace oncegate::config
