#pragma once
// Removes the differences in spelling that lenient routers and parsers ignore.

#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <utility>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::base {

/// Replaces the four other letters that case conversion maps to ASCII: U+0130, U+0131, U+017F and the Kelvin sign.
inline std::string fold_to_ascii(std::string_view text) {
    using Letter = std::pair<std::string_view, char>;
    constexpr std::array<Letter, 4> letters{
        {{"\xC4\xB0", 'i'}, {"\xC4\xB1", 'i'}, {"\xC5\xBF", 's'}, {"\xE2\x84\xAA", 'k'}}};
    const auto is_other_byte = [](char c) { return c != '\xC4' && c != '\xC5' && c != '\xE2'; };
    std::string out;
    for (out += take_while(text, is_other_byte); !text.empty(); out += take_while(text, is_other_byte)) {
        const auto found =
            std::ranges::find_if(letters, [&](const Letter& each) { return text.starts_with(each.first); });
        out += found == letters.end() ? text.front() : found->second;
        text.remove_prefix(found == letters.end() ? 1 : found->first.size());
    }
    return out;
}

/// Decodes percent escapes until none remains, applies fold_to_ascii() and converts to lower case, in linear time.
inline std::string fold(std::string_view text) {
    std::string out;
    for (const char c : text) {
        out += c;
        while (out.size() >= 3 && out[out.size() - 3] == '%') {
            const int byte = hex_byte(std::string_view(out).substr(out.size() - 2));
            if (byte < 0) break;
            out.replace(out.size() - 3, 3, 1, static_cast<char>(byte));
        }
    }
    return to_lower(fold_to_ascii(out));
}

/// Returns the ASCII letters of `name` in lower case, so that "keyId" equals "key_id".
inline std::string letters_of(std::string_view name) {
    auto letters = to_lower(name);
    std::erase_if(letters, [](char c) { return !is_alpha(c); });
    return letters;
}

}  // namespace oncegate::base
