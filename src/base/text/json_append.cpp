#include "base/text/json_append.hpp"

#include <array>

#include "base/text/hex.hpp"

namespace oncegate::base {

namespace {

/// Lookup table for the bytes that need no escaping in a JSON string.
constexpr auto plain_bytes = [] {
    std::array<bool, 256> plain{};
    for (std::size_t byte = 0x20; byte < 0x7F; ++byte) plain[byte] = byte != '"' && byte != '\\';
    return plain;
}();

}  // namespace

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
