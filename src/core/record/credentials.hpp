#pragma once
// Credential binding. A replay bypasses the upstream's authentication, so a record stores a digest of the credentials
// of its request, and only a request with the same credentials may use the record.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/sha256.hpp"
#include "core/policy/policy.hpp"
#include "core/record/scope.hpp"

namespace oncegate::core {

struct Credential {
    CredentialPart::Kind kind = CredentialPart::Kind::header;
    std::string name;  ///< in lower case for a header, and empty for a client certificate
    std::string value;
};

/// Returns true if the name of `location` suggests a password, token or session, or `credentials.include` lists it.
/// Such a value must not be stored as a label. `credentials.ignore` makes no exception.
bool may_hold_secret(const Policy& policy, const KeyLocation& location);

/// Returns the credentials of a request, sorted by kind and name. If the scope holds a verified identity, only
/// `credentials.include` applies; if that list is empty, the result is nullopt and the record is not bound.
/// `scope` must be the result of read_scope() for `policy`.
std::optional<std::vector<Credential>> read_credentials(const Policy& policy, const std::vector<ScopeValue>& scope,
                                                        const ScopeSource& source);

/// Hashes the result of read_credentials(). The idempotency key is the salt: records do not contain it, so a reader of
/// the database must also guess the key to test a password. An empty list has the same digest for every key.
base::Digest credential_digest(const std::vector<Credential>& credentials, std::string_view key);

/// Returns true if a request with the credential digest `presented` may use `record`.
bool credentials_match(const Record& record, const std::optional<base::Digest>& presented);

}  // namespace oncegate::core
