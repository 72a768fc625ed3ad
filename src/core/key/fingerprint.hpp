#pragma once
// What makes a request "the same request". Each part that the policy includes is hashed on its own
// with SHA-256, and the fingerprint is the hash of those hashes in the policy's order, so that no bytes can slide from
// one part into another.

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
struct Content {
    base::Digest digest{};   ///< SHA-256 of the body
    std::string_view bytes;  ///< the whole body; may be empty unless reads_content() is true
};

/// The value kept in a record. `spec` says how it was made ("1 bytes method path query header:content-type body"),
/// so that a request is compared by the rules of the record's day, not today's.
struct Fingerprint {
    std::string spec;
    base::Digest digest{};
    std::vector<std::uint64_t>
        parts;  ///< first 8 bytes of each part's hash, in the spec's order: tells which part differs

    friend bool operator==(const Fingerprint&, const Fingerprint&) = default;
};

/// The spec's text for a rule; equal rules have equal text.
std::string fingerprint_spec(const FingerprintRule& rule);

/// The rule that a spec's text describes; nothing when it was made by a version this program does not know.
std::optional<FingerprintRule> parse_fingerprint_spec(std::string_view spec);

/// Whether the rule looks inside the content: `content.bytes` is then needed, else its digest alone.
bool reads_content(const FingerprintRule& rule);

/// The fingerprint of a request.
Fingerprint fingerprint(const FingerprintRule& rule, const http::RequestHead& head, const Content& content);

/// The part in which two fingerprints of one spec differ, by name (method, path, query, header,
/// body); empty when they are equal or the specs differ.
std::string differing_part(const Fingerprint& a, const Fingerprint& b);

}  // namespace oncegate::core
