#pragma once
// Request fingerprints, which detect the reuse of a key for a different request. Each part that the policy includes is
// hashed separately with SHA-256, which keeps the boundaries between parts unambiguous. The fingerprint is the hash of
// those hashes in policy order.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/hash.hpp"
#include "base/tagged_bytes.hpp"
#include "core/key/canonical.hpp"
#include "core/policy/policy.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// The ID under which an upstream with receipts saves its result. Idempotency-Operation has it in hexadecimal.
using OperationId = base::TaggedBytes<struct OperationIdTag, 16>;

/// The digest of the verified values that identify a caller. See core/credentials/verified_caller.
using CallerDigest = base::TaggedBytes<struct CallerDigestTag, 16>;

/// The fingerprint stored in a record. `spec` describes how it was computed, for example
/// "2 auto method path header:content-type body", so that retries still match after a policy change.
struct Fingerprint {
    std::string spec;
    base::Digest digest{};
    /// The first 8 bytes of the hash of each request part (method, path and so on), in the order listed in `spec`. They
    /// let an error message name the part in which a retry differs from the original request. The path is
    /// hashed in a form that all its spellings share; see differs_in_spelling().
    std::vector<std::uint64_t> parts;
    /// The result of bind_credentials(). It is independent of `spec` and `digest`. It is stored here so that the store
    /// also compares it before a takeover.
    std::string credentials = {};
    /// Set if the record was created with `receipts`. add_operation_id() derives it from the other members.
    std::optional<OperationId> operation = {};
    /// Set if `credentials.identity` has verified the caller. The operation ID does not depend on it.
    std::optional<CallerDigest> caller = {};

    friend bool operator==(const Fingerprint&, const Fingerprint&) = default;
};

/// Serializes the fingerprint settings to the string stored in Fingerprint::spec. Equal settings produce equal strings.
std::string fingerprint_spec(const FingerprintRule& rule);

/// Parses a fingerprint spec. Returns nullopt if its version or format is not supported.
std::optional<FingerprintRule> parse_fingerprint_spec(std::string_view spec);

/// Returns true if the fingerprint covers all of the path, the query and the body.
bool compares_whole_request(const FingerprintRule& rule);

/// Returns true if fingerprint() needs BodyView::bytes, in addition to the digest, for a request with `fields`.
bool reads_body(const FingerprintRule& rule, const http::Fields& fields);

/// Returns true if `rule` compares the content of a request, but the body has a coding or a size that
/// http::readable_content() does not support.
bool is_opaque(const FingerprintRule& rule, const http::Fields& fields, std::string_view body);

/// Returns true if `rule` has `body: auto`, and `fields` and `content_size` (in bytes) qualify a body for comparison as
/// JSON. rule_for_body() and fingerprint() then need the body, even if reads_body() is false.
bool detects_json(const FingerprintRule& rule, const http::Fields& fields, std::uint64_t content_size);

/// Returns the rule for the record of a new request, or nullopt if that is the route's `rule`. An opaque body is
/// compared as bytes, and content for which detects_json() is true is compared as JSON. The spec stores this choice, so
/// a retry is compared in the same way regardless of its own size and coding.
std::optional<FingerprintRule> rule_for_body(const FingerprintRule& rule, const http::Fields& fields,
                                             std::string_view body);

/// Computes the fingerprint of a request.
Fingerprint fingerprint(const FingerprintRule& rule, const http::RequestHead& head, const BodyView& body);

/// Returns the first part in which two fingerprints differ: "method", "host", "path", "query", "header", "operation
/// header" or "body". Returns an empty string if they are equal or have different specs.
std::string differing_part(const Fingerprint& a, const Fingerprint& b);

/// Returns true if two requests differ only in the spelling of their paths, such as `/a/b` and `/A//b/`. Most servers
/// treat them as one request, but some, such as S3, do not.
bool differs_in_spelling(const Fingerprint& a, const Fingerprint& b);

/// Returns true if two requests differ in the host, the path or the query, so that one may be a redirect of the other.
bool differs_in_target(const Fingerprint& a, const Fingerprint& b);

}  // namespace oncegate::core
