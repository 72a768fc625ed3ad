#pragma once
// Validates a key against key.syntax, the length limits, the pattern and the personal data check.

#include <array>
#include <memory>
#include <string>
#include <string_view>

#include "base/result.hpp"
#include "core/policy/policy.hpp"

namespace re2 {
class RE2;
}

namespace oncegate::core {

/// The `key.pattern` setting: a regular expression that must match the whole key. RE2 matches in time linear in the
/// length of the key, whatever the expression. Immutable and thread-safe.
class KeyPattern {
 public:
    /// Compiles `expression`, or returns the syntax error that RE2 reports.
    static Result<std::shared_ptr<const KeyPattern>, Error> compile(std::string_view expression);
    bool matches(std::string_view key) const;

 private:
    KeyPattern() = default;

    std::shared_ptr<const re2::RE2> expression_;
};

/// The headers in which API clients send a key. Those that an SDK fills anew for every call come last, so that a key
/// from the application takes precedence. Only append to this list, because the order determines record IDs.
inline constexpr auto key_headers = std::to_array<std::string_view>(
    {"Idempotency-Key", "X-Idempotency-Key", "Idempotence-Key", "Chargebee-Idempotency-Key", "Cko-Idempotency-Key",
     "PayPal-Request-Id", "X-Amzn-Client-Token", "Repeatability-Request-ID", "X-Trigger-Request-Idempotency-Key"});

/// Returns true if `name` is in `key_headers`, or is another header whose name suggests an idempotency key.
bool is_key_header(std::string_view name);

/// Returns true if every value at `location` that is not empty is a key. This applies to the key headers of vendors
/// under `syntax: any`. No standard restricts their values, so the upstream may accept what the draft forbids.
bool accepts_any_value(const KeyRule& rule, const KeyLocation& location);

struct KeyError {
    enum class Kind : std::uint8_t { missing, invalid };
    Kind kind = Kind::invalid;
    std::string detail;  ///< The message for the client; never contains the key.
};

/// Returns the name of a location for messages, such as "Idempotency-Key" or "the query parameter ClientToken".
std::string describe(const KeyLocation& location);

/// Returns a sentence that explains how to send a key at `location`.
std::string usage_hint(const KeyRule& rule, const KeyLocation& location);

/// Builds an error from the name of `location`, `reason` (such as "is empty.") and the usage hint.
KeyError malformed(const KeyRule& rule, const KeyLocation& location, std::string_view reason);

/// Parses and validates the text extracted from `location`. Header values follow `rule.syntax`, and CloudEvents
/// attributes (`ce-*`) are also decoded according to their HTTP binding. Text from other locations is already decoded.
/// The resulting key is valid UTF-8 without control characters.
Result<std::string, KeyError> parse_key_text(const KeyRule& rule, const KeyLocation& location, std::string_view text);

/// Applies parse_key_text() to the value of a request. In a header that is_key_header(), it also rejects the values
/// that a defective client sends instead of a key: a placeholder such as `undefined`, and identical copies such as `K,
/// K`. Earlier versions have stored such keys, so an operator's lookup uses parse_key_text() instead.
Result<std::string, KeyError> parse_sent_key(const KeyRule& rule, const KeyLocation& location, std::string_view text);

/// Returns true for a UUID of any version: 8-4-4-4-12 hexadecimal digits (RFC 9562, section 4).
bool is_uuid(std::string_view text);

/// Returns true if the location is a CloudEvents attribute header (`ce-*`).
bool is_event_attribute(const KeyLocation& location);

}  // namespace oncegate::core
