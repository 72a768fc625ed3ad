#pragma once
// Verifies and renews webhook signatures. Error messages are complete sentences that can be sent to the client.

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/hash.hpp"
#include "core/signature/rule.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// Checks that the signature headers are present and unambiguous, and that the timestamp is within the tolerance. This
/// does not authenticate the request, but it lets the caller reject a request without reading its body.
Result<void, Error> check_signature_headers(const SignatureRule& rule, const http::Fields& fields,
                                            std::chrono::sys_seconds now);

/// Checks the headers and verifies in constant time that a signature was made with one of `secrets`. Returns the
/// SHA-256 hash of the payload without its timestamp, which is therefore the same for each redelivery of a message.
Result<base::Digest, Error> verify_signature(const SignatureRule& rule, const std::vector<std::string>& secrets,
                                             const http::Fields& fields, std::string_view body,
                                             std::chrono::sys_seconds now);

/// Replaces the timestamp and signature of a message that the caller knows to be authentic. `secrets` must not be
/// empty.
///
/// The sender's secret is used, or the first secret if the sender's is no longer listed. If the scheme allows several
/// signatures, those of the other secrets precede it.
void renew_signature(const SignatureRule& rule, const std::vector<std::string>& secrets, http::Fields& fields,
                     std::string_view body, std::chrono::sys_seconds now);

}  // namespace oncegate::core
