#pragma once
// The `caller` scope part, which stays the same when a client refreshes its JWT or signs a request again.

#include <string>
#include <string_view>

namespace oncegate::core {

/// Returns the caller that an Authorization header names:
/// - "jwt:ISSUER#SUBJECT" for a JWT (RFC 7519). A claim that is missing or encrypted is empty.
/// - "SCHEME:ID" for a signed request, such as AWS SigV4, Digest or "SharedKey ID:SIGNATURE". The ID is empty if it
///   cannot be found. Such callers then share their keys, which can reject a request but cannot execute one twice.
/// - `authorization` itself in all other cases, including a result of this function.
///
/// Nothing is verified, so any client can produce any result. The result may only select a record. Access to that
/// record depends on core/credentials/selection.
std::string claimed_caller(std::string_view authorization);

}  // namespace oncegate::core
