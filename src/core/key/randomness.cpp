#include "core/key/randomness.hpp"

#include <algorithm>
#include <array>
#include <cstring>
#include <string>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "core/key/syntax.hpp"
#include "http/content_coding.hpp"
#include "http/form/form.hpp"

namespace oncegate::core {

namespace {

/// The end of the random part that is searched for. It is the same with and without the hyphens of a UUID.
constexpr std::size_t searched_length = 12;

bool is_one_of(char c, std::string_view characters) { return characters.contains(base::lower(c)); }

bool is_random_uuid(std::string_view text) {
    return is_uuid(text) && is_one_of(text[14], "47") && is_one_of(text[19], "89ab");
}

/// The first two characters limit the timestamp to the years 2004 to 2109.
bool is_ulid(std::string_view text) {
    const auto is_base32 = [](char c) { return base::is_digit(c) || (base::is_alpha(c) && !is_one_of(c, "ilou")); };
    return text[0] == '0' && is_one_of(text[1], "123") && std::ranges::all_of(text, is_base32) &&
           !std::ranges::all_of(text, base::is_digit);
}

bool has_dominant_character(std::string_view text) {
    std::array<std::uint8_t, 256> counts{};
    return std::ranges::any_of(text,
                               [&](char c) { return ++counts[static_cast<unsigned char>(c)] >= text.size() / 2; });
}

bool ends_with_identifier(std::string_view key, std::size_t length, bool (*has_format)(std::string_view)) {
    if (key.size() < length) return false;
    const auto start = key.size() - length;
    if (start > 0 && (base::is_alpha(key[start - 1]) || base::is_digit(key[start - 1]))) return false;
    return has_format(key.substr(start)) && !has_dominant_character(key.substr(start));
}

/// Counts the occurrences of `needle`, which must be in lower case, in any case and up to a maximum of two.
int count_occurrences(std::string_view text, std::string_view needle) {
    const auto folded = base::to_lower(text);
    int count = 0;
    for (std::string_view rest = folded; count < 2; ++count) {
        // Unlike std::string_view::find(), memmem() takes linear time.
        const auto* found = static_cast<const char*>(::memmem(rest.data(), rest.size(), needle.data(), needle.size()));
        if (found == nullptr) break;
        rest.remove_prefix(static_cast<std::size_t>(found - rest.data()) + needle.size());
    }
    return count;
}

/// Decodes the escapes of ASCII characters that JSON and forms allow, and that a fingerprint therefore ignores.
std::string decode_escapes(std::string_view text) {
    std::string decoded;
    decoded.reserve(text.size());
    while (!text.empty()) {
        const std::size_t digits_at = text.starts_with('%') ? 1 : text.starts_with("\\u00") ? 4 : 0;
        const int byte = digits_at > 0 ? base::hex_byte(text.substr(digits_at)) : -1;
        decoded.push_back(byte < 0 ? text.front() : static_cast<char>(byte));
        text.remove_prefix(byte < 0 ? 1 : digits_at + 2);
    }
    return decoded;
}

bool has_key_header(const KeyRule& rule) {
    return std::ranges::any_of(rule.from, [](const auto& parts) { return has_kind(parts, KeyLocation::Kind::header); });
}

bool is_in_key_header(const KeyRule& rule, const http::Fields& fields, std::string_view needle) {
    for (const auto& locations : rule.from) {
        for (const auto& location : locations) {
            if (location.kind != KeyLocation::Kind::header) continue;
            if (count_occurrences(fields.find(location.name).value_or(""), needle) > 0) return true;
        }
    }
    return false;
}

}  // namespace

bool has_random_part(std::string_view key) {
    return ends_with_identifier(key, 36, is_random_uuid) || ends_with_identifier(key, 26, is_ulid);
}

KeyClass classify_key(const KeyRule& rule, std::string_view key, const http::RequestHead& head,
                      std::optional<std::string_view> body) {
    if (!has_random_part(key)) return KeyClass::guessable;
    std::string decoded;
    std::optional<std::string_view> content;
    if (body && body->size() <= http::max_readable_content) {
        if (const auto readable = http::readable_content(head.fields, *body, decoded)) content = *readable;
    }
    const auto needle = base::to_lower(key.substr(key.size() - searched_length));
    const int in_target = count_occurrences(http::decode_urlencoded(head.target, head.target.size()), needle);
    int count = in_target + count_occurrences(content.value_or(""), needle);
    // A single occurrence is the key itself, unless the key came from a header.
    if (count > 1 || (count == 1 && is_in_key_header(rule, head.fields, needle))) return KeyClass::exposed;
    if (!content) return KeyClass::unsearched;
    if (content->contains("%") || content->contains("\\u00"))
        count = std::max(count, in_target + count_occurrences(decode_escapes(*content), needle));
    // A fingerprint omits the key's header, so a retry may add it.
    return count > 1 || (count == 1 && has_key_header(rule)) ? KeyClass::ambiguous : KeyClass::random;
}

}  // namespace oncegate::core
