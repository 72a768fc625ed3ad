#include "base/text/base64.hpp"

#include <algorithm>
#include <cstdint>

#include "base/text/ascii.hpp"

namespace oncegate::base {
namespace {

/// Returns the six-bit value of a base64 character, or -1 if it is not in the alphabet (RFC 4648, section 4).
constexpr int sextet(char c, Base64 alphabet) {
    if (c >= 'A' && c <= 'Z') return c - 'A';
    if (c >= 'a' && c <= 'z') return c - 'a' + 26;
    if (is_digit(c)) return c - '0' + 52;
    if (c == (alphabet == Base64::url ? '-' : '+')) return 62;
    return c == (alphabet == Base64::url ? '_' : '/') ? 63 : -1;
}

}  // namespace

Result<std::string, std::size_t> decode_base64(std::string_view text, Base64 alphabet) {
    std::size_t length = text.size();
    while (alphabet == Base64::standard && length > 0 && text[length - 1] == '=') --length;
    const auto padding = text.size() - length;
    if (length % 4 == 1 || (padding != 0 && (padding > 2 || text.size() % 4 != 0))) return text.size();
    std::string out;
    out.reserve(length * 3 / 4);
    std::uint32_t bits = 0;
    int bit_count = 0;
    for (std::size_t i = 0; i < length; ++i) {
        const int value = sextet(text[i], alphabet);
        if (value < 0) return i;
        bits = (bits << 6 | static_cast<std::uint32_t>(value)) & 0xFFFFFF;
        bit_count += 6;
        if (bit_count < 8) continue;
        bit_count -= 8;
        out += static_cast<char>(bits >> bit_count & 0xFF);
    }
    if (alphabet == Base64::url && (bits & ((1U << bit_count) - 1U)) != 0) return length - 1;
    return out;
}

std::string encode_base64(std::string_view bytes, Base64 alphabet) {
    const std::string_view digits = alphabet == Base64::url
                                        ? "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
                                        : "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    constexpr std::size_t group = 3;
    std::string out;
    out.reserve((bytes.size() + group - 1) / group * 4);
    for (std::size_t i = 0; i < bytes.size(); i += group) {
        const auto byte_count = std::min(group, bytes.size() - i);
        std::uint32_t bits = 0;
        for (std::size_t j = 0; j < group; ++j)
            bits = bits << 8 | (j < byte_count ? static_cast<unsigned char>(bytes[i + j]) : 0U);
        for (std::size_t j = 0; j <= byte_count; ++j) out += digits[bits >> (18 - 6 * j) & 0x3F];
        if (alphabet == Base64::standard) out.append(group - byte_count, '=');
    }
    return out;
}

}  // namespace oncegate::base
