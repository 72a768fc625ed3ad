#pragma once
// Recognizes the caller of a record by the verified values that `credentials.identity` lists. Unlike a verified scope,
// these values are no part of the record ID, so a route can start or stop using them at any time. A record stores their
// digest beside its binding, which is the same as without them.

#include <optional>
#include <string_view>

#include "base/result.hpp"
#include "core/credentials/selection.hpp"

namespace oncegate::core {

/// Returns the value for Fingerprint::caller, or nullopt if `policy` lists no values or none of them identifies the
/// caller of this request. The error message is the name of a required value that is missing.
///
/// `salt` must contain the key, so that a reader of the database cannot tell which records have the same caller.
Result<std::optional<CallerDigest>, Error> caller_digest(const Policy& policy, const ScopeSource& source,
                                                         std::string_view salt);

/// Returns a digest of `credentials.identity` and of `sources`, which name the services that supply its values. The
/// digests of two callers can be compared only if their routes had the same result.
CallerDigest identity_setting(const CredentialRule& rule, std::vector<std::string> sources);

/// Returns the first bytes of `digest`.
CallerDigest shortened(const base::Digest& digest);

}  // namespace oncegate::core
