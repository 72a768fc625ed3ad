#pragma once
// Collects what a request shows about its caller. The binding, the limit for each caller and the observer all use this
// one result.

#include <vector>

#include "core/credentials/selection.hpp"

namespace oncegate::core {

/// The referenced data must outlive this object. The client controls its size, which the budget does not count, so a
/// request must not keep it while it waits.
struct Caller {
    CredentialSource source;
    const std::vector<ScopeValue>& scope;  ///< The result of read_scope() for the policy of `source`.
    CredentialSet set;
    CredentialValues credentials;  ///< The values in `set`.
};

/// Returns the caller of a keyed request, with the credentials that a new record stores.
inline Caller read_caller(const CredentialSource& source, const std::vector<ScopeValue>& scope, KeyClass key_class) {
    const auto set = credential_set(source.policy, scope, key_class);
    return {source, scope, set, read_credentials(source, binding_filter(source.policy, set))};
}

/// Returns the caller of a request that is passed through, with all values that may identify it.
inline Caller read_keyless_caller(const CredentialSource& source, const std::vector<ScopeValue>& scope) {
    const auto set = source.policy.credentials.largest_set;
    return {source, scope, set, read_credentials(source, {source.policy, set})};
}

}  // namespace oncegate::core
