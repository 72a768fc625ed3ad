#pragma once
// Request fingerprints, which detect the reuse of a key for a different request. Each part that the policy includes is
// hashed separately with SHA-256, which keeps the boundaries between parts unambiguous. The fingerprint is the hash of
// those hashes in policy order.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/sha256.hpp"
#include "core/policy/policy.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// A request body without its transfer coding (RFC 9110, section 6.4).
struct BodyView {
    base::Digest digest{};   ///< SHA-256 of the body
    std::string_view bytes;  ///< the whole body; may be empty unless reads_body() is true
};

/// The fingerprint stored in a record. `spec` describes how it was computed, for example
/// "1 bytes method path query header:content-type body", so that retries still match after a policy change.
struct Fingerprint {
    std::string spec;
    base::Digest digest{};
    /// The first 8 bytes of the hash of each request part (method, path and so on), in the order listed in `spec`. They
    /// let an error message name the part in which a retry differs from the original request.
    std::vector<std::uint64_t> parts;
    /// The result of credential_digest(), or nullopt if the record is not bound to credentials. It is independent of
    /// `spec` and `digest`. It is stored here so that the store also compares it before a takeover.
    std::optional<base::Digest> credentials = std::nullopt;

    friend bool operator==(const Fingerprint&, const Fingerprint&) = default;
};

/// Serializes the fingerprint settings to the string stored in Fingerprint::spec. Equal settings produce equal strings.
std::string fingerprint_spec(const FingerprintRule& rule);

/// Parses a fingerprint spec. Returns nullopt if its version or format is not supported.
std::optional<FingerprintRule> parse_fingerprint_spec(std::string_view spec);

/// Returns true if the rule parses the body and therefore needs BodyView::bytes in addition to the digest.
bool reads_body(const FingerprintRule& rule);

/// Computes the fingerprint of a request.
Fingerprint fingerprint(const FingerprintRule& rule, const http::RequestHead& head, const BodyView& body);

/// Returns the first part in which two fingerprints differ: "method", "path", "query", "header" or "body". Returns an
/// empty string if they are equal or have different specs.
std::string differing_part(const Fingerprint& a, const Fingerprint& b);

}  // namespace oncegate::core
