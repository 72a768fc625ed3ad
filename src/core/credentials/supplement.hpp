#pragma once
// Reads the supplement of a binding: the values that a retry must share, but that the operation ID omits.

#include "core/credentials/selection.hpp"

namespace oncegate::core {

/// A shorter value, such as the cookie "authenticated=1", may be the same for all callers.
inline constexpr std::size_t min_secret_bytes = 16;

/// Returns the rule for a new record. `selected` must be the result of read_credentials() for `set`.
SupplementRule supplement_rule(const CredentialSource& source, CredentialSet set, const CredentialValues& selected);

/// Returns the headers and cookies of a request that have NameUse::in_supplement. A cookie whose name is not safe to
/// store is returned under `combined_credentials`.
CredentialValues read_supplement(const CredentialSource& source, const CredentialFilter& filter);

/// Returns all values that a retry must share with a request whose record has `set`.
CredentialValues compared_credentials(const CredentialSource& source, CredentialSet set);

/// Returns the reason why the entry of `credentials.ignore` at `index` changes no comparison, or nullopt if it does.
std::optional<std::string_view> why_ignore_has_no_effect(const Policy& policy, std::size_t index);

}  // namespace oncegate::core
