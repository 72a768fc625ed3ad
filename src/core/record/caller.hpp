#pragma once
// The `caller` scope part, which stays the same when a client refreshes its JWT or signs a request again.

#include <string>
#include <string_view>

namespace oncegate::core {

/// Returns the caller that an Authorization header names:
/// - "jwt:ISSUER#SUBJECT" for a JWT (RFC 7519). A claim that is missing or encrypted is empty.
/// - "SCHEME:ID" for a scheme with a key ID or user name among its parameters, such as AWS SigV4 or Digest.
/// - `authorization` itself in all other cases, including a result of this function.
///
/// Nothing is verified, so any client can produce any result. The result may only select a record. Access to that
/// record depends on credential_digest(), which covers the whole header.
std::string claimed_caller(std::string_view authorization);

}  // namespace oncegate::core
