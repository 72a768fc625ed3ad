#include "core/key/source.hpp"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <vector>

#include "base/json/lookup.hpp"
#include "base/text/ascii.hpp"
#include "base/text/hex.hpp"
#include "http/form/form.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

ExtractedKey extract_field(const http::Fields& fields, std::string_view name) {
    const auto lines = fields.count(name);
    if (lines != 1) return {lines == 0 ? ExtractedKey::Kind::absent : ExtractedKey::Kind::repeated, {}};
    return {ExtractedKey::Kind::found, std::string(fields.find(name).value_or(std::string_view()))};
}

ExtractedKey extract_parameter(std::vector<std::string> values) {
    if (values.size() != 1) return {values.empty() ? ExtractedKey::Kind::absent : ExtractedKey::Kind::repeated, {}};
    return {ExtractedKey::Kind::found, std::move(values.front())};
}

/// Returns true if `body` starts with an object or an array in UTF-8, UTF-16 or UTF-32, after any byte order mark.
bool looks_like_json(std::string_view body) {
    constexpr std::string_view skipped(" \t\r\n\0\xEF\xBB\xBF\xFE\xFF", 10);
    const auto first = body.find_first_not_of(skipped);
    return first != std::string_view::npos && (body[first] == '{' || body[first] == '[');
}

/// Returns true if `is_name(before, after)` holds for the text around some occurrence of `name` in `body`.
template <class Predicate>
bool has_occurrence(std::string_view body, std::string_view name, Predicate is_name) {
    for (auto at = body.find(name); at != std::string_view::npos; at = body.find(name, at + 1)) {
        if (is_name(body.substr(0, at), body.substr(at + name.size()))) return true;
    }
    return false;
}

/// Returns true if `body` has a `\u` escape that may stand for a character of `name`.
bool has_escape_of(std::string_view body, std::string_view name) {
    const bool is_ascii = std::ranges::all_of(name, [](unsigned char c) { return c < 0x80; });
    return has_occurrence(body, "\\u", [&](std::string_view, std::string_view digits) {
        const int byte = digits.starts_with("00") ? base::hex_byte(digits.substr(2)) : -1;
        return !is_ascii || (byte >= 0 && name.find(static_cast<char>(byte)) != std::string_view::npos);
    });
}

/// Returns true if a more lenient parser might find `pointer` in `body`. This is false if the member's name does not
/// occur, so that large documents without an optional key are still forwarded.
bool may_contain_member(std::string_view body, std::string_view pointer) {
    if (!looks_like_json(body)) return false;
    const auto name = pointer.substr(pointer.rfind('/') + 1);
    const bool is_index = name.find_first_not_of("0123456789") == std::string_view::npos;
    const bool is_escaped = name.find('~') != std::string_view::npos;
    const bool is_utf16_or_utf32 = body.find('\0') != std::string_view::npos;
    if (is_index || is_escaped || is_utf16_or_utf32 || has_escape_of(body, name)) return true;
    // Gson and Json.NET also accept single quotes and no quotes.
    return has_occurrence(body, name, [](std::string_view before, std::string_view after) {
        if (after.starts_with('"') || after.starts_with('\'')) return before.ends_with(after.front());
        base::skip_ows(after);
        before = before.substr(0, before.find_last_not_of(" \t\r\n") + 1);
        return after.starts_with(':') && (before.ends_with('{') || before.ends_with(','));
    });
}

/// Returns true if a parser that is more lenient, or that ignores Content-Type, might find the field `name` in a body
/// that is not a valid form.
bool may_contain_field(std::string_view body, std::string_view name) {
    const auto is_name_byte = [](char c) {
        return c > ' ' && c < 0x7F && c != '"' && c != '<' && c != '=' && c != '&';
    };
    auto rest = body;
    base::take_while(rest, is_name_byte);
    const bool looks_urlencoded = rest.starts_with('=') || rest.starts_with('&');
    if (looks_urlencoded && !http::query_values(body, name).empty()) return true;
    // A parameter of Content-Disposition can be quoted, unquoted or encoded (RFC 8187).
    return has_occurrence(body, "=", [&](std::string_view before, std::string_view after) {
        const auto ends_with = [&](std::string_view text) {
            return base::iequals(before.substr(before.size() - std::min(before.size(), text.size())), text);
        };
        const auto is_parameter = [&](std::string_view text) {
            if (!ends_with(text)) return false;
            const auto line = before.substr(0, before.size() - text.size());
            return line.substr(0, line.find_last_not_of(" \t\r\n") + 1).ends_with(';');
        };
        before = before.substr(0, before.find_last_not_of(" \t") + 1);
        base::take_while(after, [](char c) { return c == ' ' || c == '"' || c == '\''; });
        return is_parameter("name*") || (after.starts_with(name) && is_parameter("name") &&
                                         after.substr(name.size(), 1).find_first_not_of("\"'; \r\n") != 0);
    });
}

/// Returns true if Content-Type names a charset that is not known to write ASCII characters as ASCII does. Express
/// decodes UTF-7, for example, and Django decodes UTF-16 and EBCDIC.
bool has_unreadable_charset(const http::Fields& fields) {
    constexpr std::array<std::string_view, 16> readable{"utf-8", "utf8",  "us-ascii", "ascii",   "iso-8859", "iso8859",
                                                        "latin", "cp125", "windows-", "koi8",    "shift",    "euc-",
                                                        "gb",    "big5",  "binary",   "iso_8859"};
    const auto type = base::to_lower(fields.combined("Content-Type").value_or(""));
    return has_occurrence(type, "charset=", [&](std::string_view, std::string_view charset) {
        base::consume(charset, '"');
        return std::ranges::none_of(readable, [&](std::string_view prefix) { return charset.starts_with(prefix); });
    });
}

ExtractedKey extract_json(std::string_view body, std::string_view pointer) {
    if (body.empty()) return {ExtractedKey::Kind::absent, {}};
    auto found = base::json_text_at(body, pointer);
    switch (found.kind) {
        case base::JsonText::Kind::not_json:
            return {may_contain_member(body, pointer) ? ExtractedKey::Kind::unreadable : ExtractedKey::Kind::not_json,
                    {}};
        case base::JsonText::Kind::null:
        case base::JsonText::Kind::absent: return {ExtractedKey::Kind::absent, {}};
        case base::JsonText::Kind::other: return {ExtractedKey::Kind::wrong_type, {}};
        case base::JsonText::Kind::number:
        case base::JsonText::Kind::string: return {ExtractedKey::Kind::found, std::move(found.value)};
    }
    std::abort();
}

/// Returns the Content-Type. A repeated header counts as absent, because the upstream could use either value.
std::string_view content_type(const http::RequestHead& head) {
    if (head.fields.count("Content-Type") != 1) return {};
    return head.fields.find("Content-Type").value_or(std::string_view());
}

ExtractedKey extract_form(const http::RequestHead& head, std::string_view body, std::string_view name) {
    if (auto values = http::form_values(content_type(head), body, name)) return extract_parameter(std::move(*values));
    return {may_contain_field(body, name) ? ExtractedKey::Kind::unreadable : ExtractedKey::Kind::absent, {}};
}

ExtractedKey extract_from_body(const KeyLocation& location, const http::RequestHead& head, std::string_view body) {
    auto key = location.kind == KeyLocation::Kind::json ? extract_json(body, location.name)
                                                        : extract_form(head, body, location.name);
    if (key.is_absent() && !body.empty() && has_unreadable_charset(head.fields))
        key.kind = ExtractedKey::Kind::unreadable;
    return key;
}

}  // namespace

ExtractedKey extract(const KeyLocation& location, const http::RequestHead& head, std::string_view body) {
    switch (location.kind) {
        case KeyLocation::Kind::header: return extract_field(head.fields, location.name);
        case KeyLocation::Kind::query: {
            auto query = http::split_target(head.target).query;
            if (!query.empty()) query.remove_prefix(1);
            return extract_parameter(http::query_values(query, location.name));
        }
        case KeyLocation::Kind::json:
        case KeyLocation::Kind::form: return extract_from_body(location, head, body);
    }
    std::abort();
}

bool body_is_event_data(const http::RequestHead& head) {
    constexpr std::string_view event_type = "application/cloudevents";
    return !base::iequals(content_type(head).substr(0, event_type.size()), event_type);
}

}  // namespace oncegate::core
