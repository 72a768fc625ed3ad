#pragma once
// Encodings of bytes as text: hexadecimal and base64 (RFC 4648), UTF-8 (RFC 3629), and the escapes of HTML, JSON and
// the shell.

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "base/result.hpp"

namespace oncegate::base {

/// Returns the lower-case digit for the lowest four bits of `value`.
constexpr char hex_digit(std::uint64_t value) { return "0123456789abcdef"[value & 0xFU]; }

/// Returns the value of an upper-case or lower-case hexadecimal digit, or -1 for any other character.
constexpr int hex_value(char c) {
    if (c >= '0' && c <= '9') return c - '0';
    if (c >= 'a' && c <= 'f') return c - 'a' + 10;
    return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

/// Decodes the first two characters of `text` as one byte. Returns -1 if they are missing or are not digits.
constexpr int hex_byte(std::string_view text) {
    if (text.size() < 2 || hex_value(text[0]) < 0 || hex_value(text[1]) < 0) return -1;
    return hex_value(text[0]) * 16 + hex_value(text[1]);
}

/// Encodes `bytes` in lower case, truncated to `max_digits` characters.
inline std::string to_hex(std::span<const std::uint8_t> bytes, std::size_t max_digits = std::string::npos) {
    std::string out(std::min(2 * bytes.size(), max_digits), '0');
    for (std::size_t i = 0; i < out.size(); ++i) out[i] = hex_digit(bytes[i / 2] / (i % 2 == 0 ? 16U : 1U));
    return out;
}

/// Decodes `text` into an array of bytes. Returns nullopt unless it consists of exactly two digits for each byte.
template <class Array>
std::optional<Array> from_hex(std::string_view text) {
    Array bytes{};
    if (text.size() != 2 * bytes.size()) return std::nullopt;
    for (std::size_t i = 0; i < bytes.size(); ++i) {
        const int byte = hex_byte(text.substr(2 * i));
        if (byte < 0) return std::nullopt;
        bytes[i] = static_cast<std::uint8_t>(byte);
    }
    return bytes;
}

enum class Base64 : bool {
    standard,  ///< Padded. The decoder also accepts missing padding and non-zero pad bits (RFC 9651, section 4.2.7).
    url,       ///< URL-safe and unpadded. The decoder accepts only the canonical form (RFC 7515, section 2).
};

/// Decodes base64 `text`. On failure, returns the offset in `text` at which decoding failed. White space and incomplete
/// padding are invalid.
Result<std::string, std::size_t> decode_base64(std::string_view text, Base64 alphabet = Base64::standard);
/// Encodes `bytes` without line breaks.
std::string encode_base64(std::string_view bytes, Base64 alphabet = Base64::standard);

/// Returns true if `text` is valid UTF-8. Overlong forms, surrogates and code points above U+10FFFF are invalid.
bool is_utf8(std::string_view text);

/// Returns true if `text`, which must be valid UTF-8, contains a C0 or C1 control character or DEL.
bool has_control_character(std::string_view text);

/// Quotes `text` as one argument for a POSIX shell.
std::string shell_quoted(std::string_view text);

/// Escapes &, <, > and both quotes, for use in element content or a quoted attribute value (XML 1.0, section 2.4).
std::string html_escape(std::string_view text);

/// Appends `text` as a JSON string. Non-ASCII bytes are escaped as Latin-1 code points, so the output is valid JSON
/// even if a request contains invalid UTF-8. This is cheaper than serializing a document, so logs and spans use it.
void append_quoted(std::string& out, std::string_view text);

}  // namespace oncegate::base
