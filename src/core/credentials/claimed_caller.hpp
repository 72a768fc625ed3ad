#pragma once
// Reads the caller that an Authorization header names.

#include <string>
#include <string_view>

namespace oncegate::core {

/// Returns the `caller` scope part of an Authorization header. It stays the same when a client refreshes its JWT or
/// signs a request again:
/// - "jwt:ISSUER#SUBJECT" for a JWT (RFC 7519). A claim that is missing or encrypted is empty.
/// - "SCHEME:ID" for a signed request, such as AWS SigV4, Digest or "SharedKey ID:SIGNATURE". The ID is empty if it
///   cannot be found. Such callers then share their keys, which can reject a request but cannot execute one twice.
/// - `authorization` itself in all other cases, including a result of this function.
///
/// Nothing is verified, so any client can produce any result. The result may only select a record. Access to that
/// record depends on core/credentials/selection.
std::string claimed_caller(std::string_view authorization);

/// Returns true if a service may accept this Authorization header only once. That is the case if it has a nonce, either
/// as a parameter, as in OAuth 1.0 and Digest, or in a signature such as "hmac ID:SIGNATURE:NONCE:TIME". A header with
/// one colon, such as "ApiKey ann:SECRET", has no room for a nonce.
bool may_be_single_use(std::string_view authorization);

/// Returns true if a result of claimed_caller() names no user, so that many users may share it. This is the case for a
/// JWT whose subject is missing, null or encrypted, and for a signed request whose ID cannot be found.
bool is_shared_caller(std::string_view caller);

/// Returns true if `caller`, a result of claimed_caller(), was read from a JWT.
inline bool is_jwt_caller(std::string_view caller) { return caller.starts_with("jwt:"); }

/// Returns the path of the issuer in `caller`, such as "/login" in "jwt:https://api.example/login#7". The result is a
/// part of `caller`. It is empty for another kind of caller, and for the path "/".
std::string_view issuer_path(std::string_view caller);

}  // namespace oncegate::core
