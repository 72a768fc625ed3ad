#include "base/text/encoding.hpp"

#include <array>
#include <boost/locale/utf.hpp>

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

/// Returns a lookup table for sextet().
constexpr std::array<std::int16_t, 256> sextet_table(Base64 alphabet) {
    std::array<std::int16_t, 256> table{};
    for (std::size_t byte = 0; byte < table.size(); ++byte)
        table[byte] = static_cast<std::int16_t>(sextet(static_cast<char>(byte), alphabet));
    return table;
}

constexpr auto standard_sextets = sextet_table(Base64::standard);
constexpr auto url_sextets = sextet_table(Base64::url);

/// Lookup table for the bytes that need no escaping in a JSON string.
constexpr auto plain_bytes = [] {
    std::array<bool, 256> plain{};
    for (std::size_t byte = 0x20; byte < 0x7F; ++byte) plain[byte] = byte != '"' && byte != '\\';
    return plain;
}();

}  // namespace

Result<std::string, std::size_t> decode_base64(std::string_view text, Base64 alphabet) {
    std::size_t length = text.size();
    while (alphabet == Base64::standard && length > 0 && text[length - 1] == '=') --length;
    const auto padding = text.size() - length;
    if (length % 4 == 1 || (padding != 0 && (padding > 2 || text.size() % 4 != 0))) return text.size();
    const auto& sextets = alphabet == Base64::url ? url_sextets : standard_sextets;
    std::string out(length * 3 / 4, '\0');
    auto next = out.begin();
    std::uint32_t bits = 0;
    int bit_count = 0;
    const auto value_at = [&](std::size_t at) -> int { return sextets[static_cast<unsigned char>(text[at])]; };
    std::size_t i = 0;
    for (; i + 4 <= length; i += 4) {
        const int group = value_at(i) << 18 | value_at(i + 1) << 12 | value_at(i + 2) << 6 | value_at(i + 3);
        if (group < 0) break;  // The next loop finds the invalid character.
        for (const int shift : {16, 8, 0}) *next++ = static_cast<char>(group >> shift & 0xFF);
    }
    for (; i < length; ++i) {
        const int value = value_at(i);
        if (value < 0) return i;
        bits = (bits << 6 | static_cast<std::uint32_t>(value)) & 0xFFFFFF;
        bit_count += 6;
        if (bit_count < 8) continue;
        bit_count -= 8;
        *next++ = static_cast<char>(bits >> bit_count & 0xFF);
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

bool is_utf8(std::string_view text) {
    namespace utf = boost::locale::utf;
    const auto is_ascii = [](unsigned char c) { return c < 0x80; };
    // Most input is ASCII, which is cheaper to skip than to decode.
    for (auto next = text.begin(); (next = std::find_if_not(next, text.end(), is_ascii)) != text.end();) {
        if (!utf::is_valid_codepoint(utf::utf_traits<char>::decode(next, text.end()))) return false;
    }
    return true;
}

bool has_control_character(std::string_view text) {
    for (std::size_t i = 0; i < text.size(); ++i) {
        const bool is_c1 = text[i] == '\xC2' && i + 1 < text.size() && static_cast<unsigned char>(text[i + 1]) < 0xA0;
        if (is_control(text[i]) || is_c1) return true;
    }
    return false;
}

std::string shell_quoted(std::string_view text) {
    std::string out = "'";
    for (const char c : text) out += c == '\'' ? R"('\'')" : std::string_view(&c, 1);
    return out + '\'';
}

std::string html_escape(std::string_view text) {
    std::string out;
    for (const char c : text) {
        switch (c) {
            case '&': out.append("&amp;"); break;
            case '<': out.append("&lt;"); break;
            case '>': out.append("&gt;"); break;
            case '"': out.append("&quot;"); break;
            case '\'': out.append("&#39;"); break;
            default: out.push_back(c);
        }
    }
    return out;
}

void append_quoted(std::string& out, std::string_view text) {
    out.push_back('"');
    while (!text.empty()) {
        std::size_t plain = 0;
        while (plain < text.size() && plain_bytes[static_cast<unsigned char>(text[plain])]) ++plain;
        out.append(text.substr(0, plain));
        text.remove_prefix(plain);
        if (text.empty()) break;
        const char c = text.front();
        const auto byte = static_cast<unsigned char>(c);
        if (c == '"' || c == '\\') {
            out.push_back('\\');
            out.push_back(c);
        } else {
            out.append("\\u00");
            out.push_back(hex_digit(byte >> 4));
            out.push_back(hex_digit(byte));
        }
        text.remove_prefix(1);
    }
    out.push_back('"');
}

}  // namespace oncegate::base
