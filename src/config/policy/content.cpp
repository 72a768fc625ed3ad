// The defaults and checks for the key source `content`.

#include <algorithm>
#include <array>

#include "base/text/ascii.hpp"
#include "config/policy/layer.hpp"
#include "config/units.hpp"
#include "core/credentials/names.hpp"

namespace oncegate::config {

namespace {

bool covers_content(const core::FingerprintRule& rule) {
    using enum core::FingerprintPart::Kind;
    return !rule.off && std::ranges::all_of(std::array{method, path, query, operation, body},
                                            [&](auto kind) { return has_kind(rule.include, kind); });
}

bool separates_hosts(const Route& route, const core::Policy& policy) {
    return has_kind(policy.fingerprint.include, core::FingerprintPart::Kind::host) ||
           has_kind(policy.scope, core::ScopePart::Kind::host) || route.host != HostRule();
}

bool ignores_sessions(const core::CredentialPart& entry) {
    // A content key always includes this header, so the entry only declares that callers may share its value.
    if (entry.kind == core::CredentialKind::header && base::iequals(entry.name, "Authorization")) return false;
    return entry.name == "*" || core::classify_name(entry.kind, entry.name) == core::NameClass::secret;
}

/// Returns true for a subtree, and for a pattern that has only placeholders.
bool is_too_general(const http::PathPattern& path) {
    std::string example;
    for (auto count = std::ranges::count(path.text(), '{'); count > 0; --count) example += "/x";
    return path.text().ends_with("/**") || path.matches(example);
}

/// Returns the setting that conflicts with `content` and the reason, or an empty view.
std::string_view content_conflict(const Route& route, const core::Policy& policy) {
    using core::UnknownOutcome;
    if (route.signature) return "a signature block; use signed_content instead";
    if (policy.receipts) return "receipts, because a receipt would also suppress an intended repetition";
    if (policy.key.required) return "key.required: true, because it applies to requests without a key";
    if (policy.delivery == core::Delivery::async) return "delivery: async, which needs an event ID";
    if (!covers_content(policy.fingerprint)) return "a fingerprint that omits method, path, query, operation or body";
    if (!separates_hosts(route, policy)) return "a fingerprint that omits host";
    if (std::ranges::any_of(policy.credentials.ignore, ignores_sessions))
        return "an entry of credentials.ignore that covers a session or token, because callers would share responses";
    if (policy.credentials.largest_set != core::CredentialSet::all)
        return "a preset for events, because it does not compare all credentials";
    if (policy.unknown_outcome == UnknownOutcome::retry || policy.unknown_outcome == UnknownOutcome::fail)
        return "unknown_outcome 'retry' or 'fail', because a copy would then execute again";
    if (base::contains(policy.ask.get, "{key}")) return "{key} in ask.get, because the upstream receives no key";
    return {};
}

}  // namespace

void apply_content_defaults(const Route& route, ResolvedPolicy& resolved) {
    auto& key = resolved.policy.key;
    if (!key.uses_content) return;
    if (!resolved.is_explicit("key.required")) key.required = false;
    if (!resolved.is_explicit("key.content_paths"))
        key.content_paths = {route.match.path.value_or(http::PathPattern())};
}

void check_content_source(const Route& route, const ResolvedPolicy& resolved, Diagnostics& errors) {
    const auto& policy = resolved.policy;
    if (!policy.key.uses_content) {
        if (resolved.is_explicit("key.content_paths"))
            errors.add(resolved.node_for("key.content_paths"), "has no effect unless key.from has the source content");
        return;
    }
    if (const auto conflict = content_conflict(route, policy); !conflict.empty())
        errors.add(resolved.node_for("key.from"), "content cannot be combined with {}", conflict);
    const auto& paths = resolved.node_for("key.content_paths", "key.from");
    for (const auto& path : policy.key.content_paths) {
        if (is_too_general(path)) {
            errors.add(
                paths,
                "content cannot apply to {}, because some equal requests are intended; list paths such as /orders",
                path.text());
        } else if (route.match.path && path.common_examples(*route.match.path).empty()) {
            errors.add(paths, "{} is outside the path of route '{}'", path.text(), route.name);
        }
    }
    // A record can expire half a TTL after its completion.
    if (2 * policy.key.content_window > policy.ttl) {
        errors.add(resolved.node_for("key.content_window", "ttl"),
                   "key.content_window ({}) must not exceed half of ttl ({})", duration_text(policy.key.content_window),
                   duration_text(policy.ttl));
    }
}

}  // namespace oncegate::config
