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

/// One part of the payload, which is the byte string that the sender signs.
struct PayloadPart {
    enum class Kind : std::uint8_t { literal, body, timestamp, header };
    Kind kind = Kind::literal;
    std::string text;  ///< The literal text or the header name.

    friend bool operator==(const PayloadPart&, const PayloadPart&) = default;
};

struct SignatureRule {
    enum class Encoding : std::uint8_t { text, hex, base64 };

    std::string scheme = "hmac";
    std::string secret_file{};
    milliseconds tolerance{300'000};
    bool tolerance_ignored = false;  ///< The operator set `tolerance`, but the scheme has no timestamp.
    std::string header = "X-Signature";
    std::string separator{};  ///< One character if `header` is a list that can contain several signatures.
    std::string prefix{};     ///< The text before each signature in `header`.
    std::string algorithm = "sha256";
    Encoding encoding = Encoding::hex;  ///< Never `text`.
    Encoding secret_encoding = Encoding::text;
    std::string timestamp_header{};  ///< Set if the timestamp has its own header.
    std::string timestamp_prefix{};  ///< Set if the timestamp is an element of `header`.
    std::vector<PayloadPart> payload{{PayloadPart::Kind::body, {}}};
    std::optional<KeyLocation> event_id{};  ///< Where the sender of a named scheme puts the event ID.

    bool is_custom() const { return scheme == "hmac"; }
    bool signs_timestamp() const;
    friend bool operator==(const SignatureRule&, const SignatureRule&) = default;
};

/// Returns the settings of each named scheme, followed by the defaults of the `hmac` scheme.
const std::vector<SignatureRule>& signature_schemes();

/// Parses a payload template, which consists of literal text and the placeholders {body}, {timestamp} and
/// {header:NAME}. The template must contain {body}.
Result<std::vector<PayloadPart>, Error> parse_payload_template(std::string_view text);
/// Returns the template from which `parts` were parsed.
std::string payload_template(const std::vector<PayloadPart>& parts);

/// Returns the HMAC keys in the contents of a secret file, which has one secret per line. Blank lines and lines that
/// start with '#' are ignored. The result is not empty, and error messages never contain a secret.
Result<std::vector<std::string>, Error> parse_signature_secrets(const SignatureRule& rule, std::string_view content);

/// Returns true if all sources of the key are signed. Otherwise an attacker can change or remove the key of a captured
/// message without invalidating its signature.
bool signs_key(const SignatureRule& rule, const KeyRule& key);

/// Returns true if each part of `scope` is signed, verified or the route.
bool signs_scope(const SignatureRule& rule, const std::vector<ScopePart>& scope);

}  // namespace oncegate::core
