#pragma once
// The settings of a route's `signature` block. Every scheme is an HMAC over the body and, optionally, a timestamp and
// headers, so the named schemes are predefined values of one structure.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"
#include "core/policy/policy.hpp"

namespace oncegate::core {

enum class SignatureScheme : std::uint8_t { standard_webhooks, stripe, github, shopify, hmac };

/// One part of the payload, which is the byte string that the sender signs.
struct PayloadPart {
    enum class Kind : std::uint8_t { literal, body, timestamp, header };
    Kind kind = Kind::literal;
    std::string text;  ///< the literal text or the header name

    friend bool operator==(const PayloadPart&, const PayloadPart&) = default;
};

struct SignatureRule {
    enum class Encoding : std::uint8_t { hex, base64 };

    SignatureScheme scheme = SignatureScheme::hmac;
    std::string secret_file;
    milliseconds tolerance{300'000};
    bool tolerance_ignored = false;  ///< the operator set `tolerance`, but the scheme has no timestamp
    std::string header = "X-Signature";
    std::string prefix;             ///< the text before each signature in `header`
    std::optional<char> separator;  ///< set if `header` is a list that can contain several signatures
    std::string algorithm = "sha256";
    Encoding encoding = Encoding::hex;
    std::string timestamp_header;  ///< empty if there is no timestamp or if it is an element of `header`
    std::vector<PayloadPart> payload;

    bool signs_timestamp() const;
    friend bool operator==(const SignatureRule&, const SignatureRule&) = default;
};

/// Returns the settings of a named scheme, or the defaults of the `hmac` scheme.
SignatureRule signature_rule(SignatureScheme scheme);

/// Parses a payload template, which consists of literal text and the placeholders {body}, {timestamp} and
/// {header:NAME}. The template must contain {body}.
Result<std::vector<PayloadPart>, Error> parse_payload_template(std::string_view text);
/// Returns the template from which `parts` were parsed.
std::string payload_template(const std::vector<PayloadPart>& parts);

/// Returns the HMAC keys in the contents of a secret file, which has one secret per line. Blank lines and lines that
/// start with '#' are ignored. The result is not empty, and error messages never contain a secret.
Result<std::vector<std::string>, Error> parse_signature_secrets(SignatureScheme scheme, std::string_view content);

/// Returns true if the payload determines the idempotency key and its scope. Otherwise an attacker can change the
/// record ID of a captured message without invalidating its signature.
bool signature_covers_identity(const SignatureRule& rule, const Policy& policy);

}  // namespace oncegate::core
