#include "core/record/scope_limit.hpp"

#include <algorithm>
#include <bit>
#include <functional>

namespace oncegate::core {

namespace {

bool is_claim_of_client(const ScopePart& part) {
    using Kind = ScopePart::Kind;
    return part.kind == Kind::caller || part.kind == Kind::header || part.kind == Kind::cookie;
}

bool describes_request(const ScopePart& part) {
    using Kind = ScopePart::Kind;
    return part.kind == Kind::route || part.kind == Kind::method || part.kind == Kind::host || part.kind == Kind::path;
}

void add_to_group(std::vector<ScopeValue>& group, const CredentialValues& credentials) {
    for (const auto& [name, values] : credentials) {
        // A token is long, and needs no cryptographic hash: a client must know it to construct a collision, and could
        // then send the token itself. This does not hold for a certificate, or for a user name that a gateway adds.
        const bool is_token = name.first == CredentialKind::header && name.second == "authorization";
        for (const auto& value : values)
            group.push_back({name.second, is_token ? std::to_string(std::hash<std::string>()(value)) : value});
    }
}

/// Adds the credentials that count for the limit, which do not depend on the key. They are usually those of `caller`.
/// They are selected again if it also has a header such as X-Theme because its key is guessable, or if it has only the
/// access key ID of an AWS signature.
void add_limited_credentials(std::vector<ScopeValue>& group, const Caller& caller) {
    const auto& source = caller.source;
    const CredentialFilter filter{source.policy, credential_set(source.policy, caller.scope, KeyClass::random)};
    const auto counts = [&](const auto& item) {
        const auto& [kind, name] = item.first;
        return name != combined_credentials && use_of(filter, kind, name).in_operation_id;
    };
    if (std::ranges::all_of(caller.credentials, counts) && !omits_signature(source, caller.set))
        return add_to_group(group, caller.credentials);
    add_to_group(group, read_credentials({source.policy, source.head, {}, source.client_cert}, filter));
}

}  // namespace

std::optional<ScopeLimit> scope_limit(const Caller& caller, const std::string& upstream, std::size_t pool_size) {
    const auto& policy = caller.source.policy;
    const auto& scope = caller.scope;
    const auto configured = policy.max_in_flight_per_scope;
    if (configured == 0U || policy.delivery == Delivery::async) return std::nullopt;

    std::vector<ScopeValue> group;
    bool has_claim = false;
    for (std::size_t i = 0; i < scope.size(); ++i) {
        if (configured || (scope[i].value && !describes_request(policy.scope[i]))) group.push_back(scope[i]);
        has_claim = has_claim || (scope[i].value && is_claim_of_client(policy.scope[i]));
    }
    if (group.empty()) return std::nullopt;
    if (!configured) group.push_back({"upstream", upstream});
    // Routes can share a scope, and the requests on one with a high limit must not exhaust a lower limit.
    if (configured) group.push_back({"limit", std::to_string(*configured)});
    if (has_claim) add_limited_credentials(group, caller);
    return ScopeLimit{std::bit_cast<std::uint64_t>(scope_prefix(group)), configured.value_or((pool_size + 1) / 2)};
}

}  // namespace oncegate::core
