#include "core/record/guard.hpp"

#include "base/crypto/hash.hpp"
#include "core/record/decide.hpp"
#include "core/record/retry_schedule.hpp"

namespace oncegate::core {

bool uses_guards(const Policy& policy) { return policy.credentials.identity != CallerIdentity::static_token; }

bool caller_may_change(const Policy& policy, const std::vector<ScopeValue>& scope) {
    // Several senders can deliver one event, each with its own token.
    if (!uses_guards(policy) || receives_events(policy)) return false;
    for (std::size_t index = 0; index < scope.size(); ++index) {
        if (policy.scope[index].kind == ScopePart::Kind::caller)
            return scope[index].value && !is_jwt_caller(*scope[index].value);
    }
    return false;
}

const FingerprintRule& guard_rule(const Policy& policy) {
    static const FingerprintRule default_rule;
    const auto& rule = policy.fingerprint;
    const bool covers_body = !rule.off && (has_kind(rule.include, FingerprintPart::Kind::body) ||
                                           has_kind(rule.include, FingerprintPart::Kind::json));
    return covers_body ? rule : default_rule;
}

GuardId make_guard_id(const CredentialSource& source, const std::vector<ScopeValue>& scope,
                      const Fingerprint& fingerprint) {
    // After a change of this input, a retry with a new token would miss the guard that its first attempt stored.
    base::Sha256 hash;
    hash.update_prefixed("oncegate guard 1");
    hash.update(make_record_id(without_caller(source.policy, scope), source.key));
    hash.update_prefixed(fingerprint.spec);
    hash.update(fingerprint.digest);
    const auto filter = binding_filter(source.policy, CredentialSet::tenant);
    for (const auto& [name, values] : read_credentials(source, filter)) {
        if (!use_of(filter, name.first, name.second).in_guard) continue;
        for (const auto& value : values) {
            hash.update_prefixed(name.second);
            hash.update_prefixed(value);
        }
    }
    return hash.finish();
}

bool keeps_guard(const Policy& policy, const GuardId& guard, const Record& holder) {
    // The holder's key may have been released and used again for another request.
    return holder.guard == guard && occupies_key(policy, holder);
}

}  // namespace oncegate::core
