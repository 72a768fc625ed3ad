#pragma once
// Locale-independent ASCII helpers for parsing and for case-insensitive comparison (RFC 9110, section 5.1).

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

namespace oncegate::base {

constexpr char lower(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

constexpr bool is_digit(char c) { return c >= '0' && c <= '9'; }

constexpr bool is_alpha(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }

/// Returns true for a C0 control character or DEL.
constexpr bool is_control(char c) { return static_cast<unsigned char>(c) < 0x20 || c == 0x7F; }

/// Returns true for a printable ASCII character other than the space (VCHAR in RFC 5234).
constexpr bool is_visible(char c) { return c > ' ' && c < 0x7F; }

/// Returns true for a byte that must not occur in a field value (RFC 9110, section 5.5).
constexpr bool is_invalid_in_field(char c) { return is_control(c) && c != '\t'; }

/// Counts the occurrences of `c`, up to `limit`. If they are rare, this is much faster than std::count().
constexpr std::size_t count_up_to(std::string_view text, char c, std::size_t limit) {
    std::size_t count = 0;
    for (auto at = text.find(c); at != text.npos && count < limit; at = text.find(c, at + 1)) ++count;
    return count;
}

/// Compares two strings of equal length, ignoring case. This loop is kept out of iequals() so that iequals() is small
/// enough to be inlined.
[[gnu::noinline]] constexpr bool equal_ignoring_case(std::string_view a, std::string_view b) {
    if (!a.empty() && lower(a.back()) != lower(b.back())) return false;  // Many header names share a prefix.
    return a == b || std::equal(a.begin(), a.end(), b.begin(), [](char x, char y) { return lower(x) == lower(y); });
}

constexpr bool iequals(std::string_view a, std::string_view b) {
    return a.size() == b.size() && equal_ignoring_case(a, b);
}

/// Returns a character of a header name in lower case, or a hyphen if it is neither a letter nor a digit.
constexpr char cgi_name_char(char c) { return is_alpha(c) || is_digit(c) ? lower(c) : '-'; }

/// Returns true if two header names are spellings of one name. CGI-style servers map `X-User`, `X_User` and `X.User` to
/// the same variable, so case is ignored, and every character other than a letter or digit counts as a hyphen.
constexpr bool cgi_name_equals(std::string_view field, std::string_view name) {
    return std::equal(field.begin(), field.end(), name.begin(), name.end(),
                      [](char x, char y) { return cgi_name_char(x) == cgi_name_char(y); });
}

/// Returns true if a header name starts with a spelling of `prefix`.
constexpr bool cgi_name_starts_with(std::string_view name, std::string_view prefix) {
    return cgi_name_equals(name.substr(0, prefix.size()), prefix);
}

/// Returns the form that all spellings of a header name have in common, such as `x-user`.
inline std::string cgi_name(std::string_view name) {
    std::string out(name);
    std::transform(out.begin(), out.end(), out.begin(), cgi_name_char);
    return out;
}

/// Lookup table for the letters and digits.
inline constexpr auto alphanumeric_bytes = [] {
    std::array<bool, 256> table{};
    for (char c = '0'; c <= 'z'; ++c) table[static_cast<unsigned char>(c)] = is_alpha(c) || is_digit(c);
    return table;
}();

/// Returns true if a header name has a character other than letters, digits and those in `allowed`.
constexpr bool has_separator_except(std::string_view name, std::string_view allowed) {
    return std::any_of(name.begin(), name.end(), [&](char c) {
        return !alphanumeric_bytes[static_cast<unsigned char>(c)] && !std::ranges::contains(allowed, c);
    });
}

inline std::string to_lower(std::string_view text) {
    std::string out(text);
    for (char& c : out) c = lower(c);
    return out;
}

/// Returns `text` without leading and trailing spaces and tabs (OWS in RFC 9110, section 5.6.3).
constexpr std::string_view trim_ows(std::string_view text) {
    while (!text.empty() && (text.front() == ' ' || text.front() == '\t')) text.remove_prefix(1);
    while (!text.empty() && (text.back() == ' ' || text.back() == '\t')) text.remove_suffix(1);
    return text;
}

/// Returns the text before the first `separator` and advances `text` past the separator. Consumes all of `text` if the
/// separator is missing.
constexpr std::string_view take_until(std::string_view& text, char separator) {
    const auto part = text.substr(0, text.find(separator));
    text.remove_prefix(std::min(part.size() + 1, text.size()));
    return part;
}

/// Removes and returns the longest prefix of `text` whose characters satisfy `matches`.
template <class Predicate>
constexpr std::string_view take_while(std::string_view& text, Predicate matches) {
    const std::string_view prefix(text.begin(), std::find_if_not(text.begin(), text.end(), matches));
    text.remove_prefix(prefix.size());
    return prefix;
}

/// Removes `c` from the start of `text`. Returns false if `text` does not start with it.
constexpr bool consume(std::string_view& text, char c) {
    if (!text.starts_with(c)) return false;
    text.remove_prefix(1);
    return true;
}

/// Removes leading spaces and tabs.
constexpr void skip_ows(std::string_view& text) {
    take_while(text, [](char c) { return c == ' ' || c == '\t'; });
}

/// Parses all of `text` as a decimal integer. Returns nullopt if it is malformed or does not fit in T.
template <class T>
std::optional<T> parse_integer(std::string_view text) {
    T value{};
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
    return value;
}

/// Lookup table for the characters allowed in a token (tchar in RFC 9110, section 5.6.2).
inline constexpr auto token_characters = [] {
    std::array<bool, 256> table{};
    for (char c = '!'; c <= '~'; ++c) {
        table[static_cast<unsigned char>(c)] =
            is_alpha(c) || is_digit(c) || std::string_view("!#$%&'*+-.^_`|~").contains(c);
    }
    return table;
}();

constexpr bool is_tchar(char c) { return token_characters[static_cast<unsigned char>(c)]; }

constexpr bool is_token(std::string_view text) {
    return !text.empty() && std::all_of(text.begin(), text.end(), [](char c) { return is_tchar(c); });
}

}  // namespace oncegate::base
