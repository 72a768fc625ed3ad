#include "core/credentials/name_use.hpp"

#include "base/text/ascii.hpp"
#include "core/key/canonical.hpp"

namespace oncegate::core {

namespace {

/// Returns whether the policy's settings include or exempt a value, or nullopt if its name decides.
std::optional<bool> setting_for(const Policy& policy, CredentialKind kind, std::string_view name, bool is_included) {
    const bool is_header = kind == CredentialKind::header;
    if (is_header && base::iequals(name, policy.credentials.signature_header)) return false;
    // `credentials.ignore` cannot exempt this header, because a forged token would then grant a replay.
    if (is_header && base::iequals(name, "Authorization") && has_kind(policy.scope, ScopePart::Kind::caller))
        return true;
    // A retry may spell or locate the same key differently.
    if (is_header && is_key_location(policy.key, KeyLocation::Kind::header, name)) return false;
    if (kind == CredentialKind::query && is_key_location(policy.key, KeyLocation::Kind::query, name)) return false;
    if (is_included) return true;
    return has_entry(policy.credentials.ignore, kind, name) ? std::optional(false) : std::nullopt;
}

bool selects_tenant(const Policy& policy, const NameTraits& traits, std::string_view header) {
    // If the authorization service returns this header, the scope already holds its verified value.
    const auto is_verified = [&](const ScopePart& part) {
        return part.kind == ScopePart::Kind::auth && !part.optional && base::iequals(part.name, header);
    };
    return traits.is_tenant && traits.name_class != NameClass::varying && !policy.credentials.for_events &&
           std::ranges::none_of(policy.scope, is_verified);
}

/// If the fingerprint compares a value, another one is reported as a reused key instead.
bool is_fingerprinted(const FingerprintRule& rule, CredentialKind kind, std::string_view name) {
    return !rule.off && std::ranges::any_of(rule.include, [&](const FingerprintPart& part) {
        if (kind != CredentialKind::header)
            return kind == CredentialKind::query && part.kind == FingerprintPart::Kind::query;
        if (part.kind == FingerprintPart::Kind::operation) return is_operation_header(name);
        return part.kind == FingerprintPart::Kind::header && base::iequals(part.name, name);
    });
}

/// The operation ID depends on this rule, so it must never change. A new rule belongs in supplement_for().
bool is_in_set(const CredentialFilter& filter, const NameTraits& traits, CredentialKind kind, std::string_view name) {
    if (traits.name_class == NameClass::varying) return false;
    if (traits.name_class != NameClass::unknown && filter.set != CredentialSet::tenant) return true;
    const bool is_tenant = selects_tenant(filter.policy, traits, name);
    if (is_tenant && filter.includes_fingerprinted) return true;
    return (is_tenant || filter.set == CredentialSet::all) && !is_fingerprinted(filter.fingerprint, kind, name);
}

/// Returns how a value outside `filter.set` is compared.
Compared supplement_for(const CredentialFilter& filter, SupplementRule rule, const NameTraits& traits) {
    if (affects_response(traits.role)) return Compared::always;
    if (traits.name_class == NameClass::varying || traits.is_incidental) return Compared::never;
    // The sender of an event may renew its certificate, and a refused redelivery could lose the event.
    const bool names_caller = traits.role == HeaderRole::gateway_user ||
                              (traits.role == HeaderRole::certificate && !filter.policy.credentials.for_events);
    if (names_caller && filter.set != CredentialSet::tenant) return Compared::always;
    if (traits.role == HeaderRole::signature && rule.compares_signatures) return Compared::always;
    return rule.compares_unknown ? Compared::if_sent_first : Compared::never;
}

}  // namespace

NameTraits known_traits(const CredentialFilter& filter, CredentialKind kind, std::string_view name) {
    auto traits = traits_of(kind, name);
    if (traits.is_added && filter.supplement && !filter.supplement->has_added_names) {
        traits.role = HeaderRole::none;
        traits.is_incidental = false;
    }
    return traits;
}

NameUse use_of(const CredentialFilter& filter, CredentialKind kind, std::string_view name) {
    const auto& policy = filter.policy;
    const auto traits = known_traits(filter, kind, name);
    const bool is_included = has_entry(policy.credentials.include, kind, name);
    const auto setting = setting_for(policy, kind, name, is_included);

    NameUse use;
    use.in_operation_id = setting ? *setting : is_in_set(filter, traits, kind, name);
    use.in_guard = traits.is_stable_tenant && setting.value_or(selects_tenant(policy, traits, name));
    use.binds_verified_caller = is_included || traits.is_tenant || affects_response(traits.role);
    // The names of combined values are unknown, so any of them may be one that a verified caller must keep.
    if (name == combined_credentials)
        use.binds_verified_caller = kind == CredentialKind::header || has_kind(policy.credentials.include, kind);

    if (use.in_operation_id) use.compared = Compared::always;
    if (!filter.supplement) return use;
    if (!use.in_operation_id && !setting) {
        const auto compared = supplement_for(filter, *filter.supplement, traits);
        use.in_supplement = compared != Compared::never && !is_fingerprinted(filter.fingerprint, kind, name);
        if (use.in_supplement) use.compared = compared;
    }
    if (traits.is_incidental && !is_included) use.compared = Compared::never;
    return use;
}

}  // namespace oncegate::core
