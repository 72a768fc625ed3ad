#pragma once
// Hexadecimal encoding (RFC 4648, section 8).

#include <algorithm>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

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

}  // namespace oncegate::base
