#pragma once
// Decides every use of a header, cookie or query parameter from its name and the policy. ARCHITECTURE.md defines the
// terms under "Callers", and tests/core/credentials/name_use_test.cpp has a table of examples.

#include <optional>

#include "core/credentials/names.hpp"

namespace oncegate::core {

/// The rules that a record stores. The first two apply only to a random key.
struct SupplementRule {
    bool compares_signatures = false;  ///< The request had no Authorization, so a signature may be its credential.
    bool compares_unknown = false;     ///< The request had no recognized secret, so any value may be its credential.
    bool has_added_names = true;       ///< False for a record of version 1.5.0. See NameTraits::is_added.
};

/// What decides the use of a name for one record.
struct CredentialFilter {
    const Policy& policy;
    CredentialSet set;  ///< The result of credential_set().
    const FingerprintRule& fingerprint = policy.fingerprint;
    /// Also selects the tenant headers that `fingerprint` compares. The report of repeated writes omits them.
    bool includes_fingerprinted = false;
    std::optional<SupplementRule> supplement = {};  ///< A record of version 1.4.0 or earlier has none.
};

/// Returns the filter for the credentials that a new record stores.
inline CredentialFilter binding_filter(const Policy& policy, CredentialSet set,
                                       std::optional<SupplementRule> rule = {}) {
    return {policy, set, policy.fingerprint, true, rule};
}

/// The name of a value that stands for several, such as a query with too many parameters to read.
inline constexpr std::string_view combined_credentials = "*";

/// When a retry needs the value of the first request to receive its response.
enum class Compared : std::uint8_t {
    never,
    if_sent_first,  ///< A retry may add a value that the first request lacked.
    always,
};

struct NameUse {
    bool in_operation_id = false;  ///< The record stores a digest of the value, and the operation ID hashes it.
    bool in_supplement = false;    ///< The record stores a digest of the value, but the operation ID omits it.
    /// Another value shows another caller, so a request without a record executes although an equal one has.
    bool in_guard = false;
    Compared compared = Compared::never;
    /// `compared` also applies to the retry of a verified caller. For example, such a retry may have a new cookie, but
    /// not another X-Account-Id, because that selects another account.
    bool binds_verified_caller = false;
};

/// Returns the traits that a name had when the record of `filter` was created.
NameTraits known_traits(const CredentialFilter& filter, CredentialKind kind, std::string_view name);

NameUse use_of(const CredentialFilter& filter, CredentialKind kind, std::string_view name);

}  // namespace oncegate::core
