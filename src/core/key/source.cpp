#include "core/key/source.hpp"

#include <algorithm>
#include <array>
#include <cstring>
#include <vector>

#include "base/json/document.hpp"
#include "base/result.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "base/text/fold.hpp"
#include "http/content_coding.hpp"
#include "http/form/form.hpp"
#include "http/form/multipart.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

constexpr std::size_t max_lenient_values = 16;

bool is_blank(char c) { return static_cast<unsigned char>(c) <= ' '; }

/// Returns the text before the first `separator`, or all of `text`.
std::string_view text_before(std::string_view text, std::string_view separator) {
    if (text.empty()) return text;
    const auto* at = static_cast<const char*>(::memmem(text.data(), text.size(), separator.data(), separator.size()));
    return at == nullptr ? text : text.substr(0, static_cast<std::size_t>(at - text.data()));
}

ExtractedKey not_found(bool is_misspelled) {
    return {is_misspelled ? ExtractedKey::Kind::misspelled : ExtractedKey::Kind::absent, {}};
}

ExtractedKey extract_field(const http::Fields& fields, std::string_view name) {
    const auto lines = fields.count(name);
    const auto is_alias = [&](const http::FieldView& field) { return base::cgi_name_equals(field.name, name); };
    if (lines == 0) return not_found(std::any_of(fields.begin(), fields.end(), is_alias));
    if (lines > 1) return {ExtractedKey::Kind::repeated, {}};
    return {ExtractedKey::Kind::found, std::string(fields.find(name).value_or(std::string_view()))};
}

ExtractedKey extract_parameter(std::vector<std::string> values) {
    if (values.size() > 1) return {ExtractedKey::Kind::repeated, {}};
    return {ExtractedKey::Kind::found, std::move(values.front())};
}

/// Returns true if `body` starts with an object or an array in UTF-8, UTF-16 or UTF-32, after any byte order mark.
bool looks_like_json(std::string_view body) {
    constexpr std::string_view skipped(" \t\r\n\0\xEF\xBB\xBF\xFE\xFF", 10);
    const auto first = body.find_first_not_of(skipped);
    return first != std::string_view::npos && (body[first] == '{' || body[first] == '[');
}

/// Returns true if `is_name(before, after)` holds for the text around some occurrence of `name`, in any case.
template <class Predicate>
bool has_occurrence(std::string_view body, std::string_view name, Predicate is_name) {
    for (std::size_t at = 0; at < body.size(); ++at) {
        if (base::lower(body[at]) != base::lower(name.front())) continue;
        if (base::iequals(body.substr(at, name.size()), name) &&
            is_name(body.substr(0, at), body.substr(at + name.size())))
            return true;
    }
    return false;
}

/// Returns true if `body` has a `\u` escape that may stand for a character of `name`.
bool has_escape_of(std::string_view body, std::string_view name) {
    const bool is_ascii = std::ranges::all_of(name, [](unsigned char c) { return c < 0x80; });
    return has_occurrence(body, "\\u", [&](std::string_view, std::string_view digits) {
        const int byte = digits.starts_with("00") ? base::hex_byte(digits.substr(2)) : -1;
        return !is_ascii || std::ranges::any_of(
                                name, [&](char c) { return base::lower(c) == base::lower(static_cast<char>(byte)); });
    });
}

/// Returns true if a more lenient parser might find `pointer` in `body`. This is false if the member's name does not
/// occur, so that large documents without an optional key are still forwarded.
bool may_contain_member(std::string_view body, std::string_view pointer) {
    if (!looks_like_json(body)) return false;
    const auto name = pointer.substr(pointer.rfind('/') + 1);
    const bool is_index = name.find_first_not_of("0123456789") == std::string_view::npos;
    const bool is_escaped = name.contains('~');
    const bool is_utf16_or_utf32 = body.contains('\0');
    if (is_index || is_escaped || is_utf16_or_utf32 || has_escape_of(body, name)) return true;
    // Gson and Json.NET also accept single quotes and no quotes.
    return has_occurrence(body, name, [](std::string_view before, std::string_view after) {
        if (after.starts_with('"') || after.starts_with('\'')) {
            const bool is_value = after.size() > 1 && std::string_view(",}]").contains(after[1]);
            return before.ends_with(after.front()) && !is_value;
        }
        base::skip_ows(after);
        before = before.substr(0, before.find_last_not_of(" \t\r\n") + 1);
        return after.starts_with(':') && (before.ends_with('{') || before.ends_with(','));
    });
}

/// Returns true if a parser that ignores the case of member names, as Go's does, finds a value at `pointer`.
bool has_folded_member(const base::JsonDocument& document, base::JsonDocument::Index node, std::string_view pointer) {
    if (!base::consume(pointer, '/')) return document.kind(node) != base::JsonDocument::Kind::null;
    const auto token = base::fold(base::take_while(pointer, [](char c) { return c != '/'; }));
    const bool is_object = document.kind(node) == base::JsonDocument::Kind::object;
    for (std::uint32_t child = node + 1, index = 0; child < document.end(node); child = document.end(child), ++index) {
        const auto name = is_object ? base::fold(document.text(child++)) : std::to_string(index);
        if (name == token && has_folded_member(document, child, pointer)) return true;
    }
    return false;
}

/// Returns a field name without the escapes, case, byte order mark and leading brackets that parsers ignore. PHP also
/// reads a dot or a space as an underscore.
std::string fold_field(std::string_view name) {
    auto folded = base::fold(name);
    std::erase(folded, '\\');
    folded.erase(0, folded.find_first_not_of("\xEF\xBB\xBF[]'+ \t"));
    folded.erase(std::min(folded.find('\0'), folded.find_last_not_of("'+ \t\r\n") + 1));
    std::ranges::replace_if(folded, [](char c) { return c == '.' || c == ' ' || c == '+'; }, '_');
    return folded;
}

/// Works like fold_field(), but reads only the start of a very long `name`, because folding makes several copies.
/// Returns `field` if that start consists of ignored characters, so that the rest could still spell `field`.
std::string fold_candidate(std::string_view name, std::string_view field) {
    constexpr std::size_t max_bytes = 64U << 10;
    constexpr std::size_t incomplete_escape_bytes = 16;
    const auto start = name.substr(0, max_bytes);
    auto folded = fold_field(start);
    const bool is_decided = name.size() <= max_bytes || folded.size() > field.size() + incomplete_escape_bytes ||
                            base::fold(start).contains('\0');
    return is_decided ? std::move(folded) : std::string(field);
}

/// Returns true if `name` is a spelling of the folded name `field` or of an element such as `field[0]`.
bool is_field(std::string_view name, std::string_view field) {
    if (name.size() < field.size()) return false;
    const auto folded = fold_candidate(name, field);
    return folded.starts_with(field) &&
           (folded.size() == field.size() || std::string_view("[]").contains(folded[field.size()]));
}

using Values = std::vector<std::string_view>;

/// Returns the encoded values of all spellings of `name` in URL-encoded text.
Values lenient_pairs(std::string_view text, std::string_view name) {
    const auto field = fold_field(name);
    Values values;
    while (!text.empty() && values.size() <= max_lenient_values) {
        auto value = base::take_until(text, '&');
        if (is_field(base::take_until(value, '='), field)) values.push_back(value);
    }
    return values;
}

/// Returns true if a `name` parameter in `headers` is a spelling of `field`. It can be quoted, unquoted, encoded or
/// continued (RFC 2231).
bool names_field(std::string_view headers, std::string_view field) {
    for (base::take_until(headers, ';'); !headers.empty();) {
        auto value = base::take_until(headers, ';');
        base::take_while(value, is_blank);
        if (!base::iequals(value.substr(0, 4), "name")) continue;
        const auto suffix = base::trim_ows(base::take_until(value, '=').substr(4));
        base::take_while(value, [](char c) { return is_blank(c) || c == '"'; });
        value = value.substr(0, value.find_first_of("\"\r\n"));
        if (suffix.ends_with('*')) value.remove_prefix(value.rfind('\'') + 1);
        if (suffix.starts_with("*0") && field.starts_with(fold_candidate(value, field))) return true;
        if ((suffix.empty() || suffix == "*") && is_field(value, field)) return true;
    }
    return false;
}

/// Returns the Content-Type. A repeated header counts as absent, because the upstream could use either value.
std::string_view content_type(const http::RequestHead& head) {
    if (head.fields.count("Content-Type") != 1) return {};
    return head.fields.find("Content-Type").value_or(std::string_view());
}

std::string all_content_types(const http::RequestHead& head) {
    return base::to_lower(head.fields.combined("Content-Type").value_or(""));
}

/// Returns the values of all spellings of `name` that a lenient form parser might find. Some multipart parsers accept
/// a delimiter anywhere, even after the closing one, and a line feed as a line end.
Values lenient_values(const http::RequestHead& head, std::string_view body, std::string_view name, bool has_pairs) {
    const auto type = all_content_types(head);
    auto values = has_pairs || type.contains(http::urlencoded_type) ? lenient_pairs(body, name) : Values();
    // Parsers can disagree on the boundary, so the delimiter contains only the prefix on which they agree.
    auto boundary = type.find("boundary=") == type.rfind("boundary=") && !type.contains("\\") && !type.contains("*")
                        ? http::multipart_boundary(content_type(head))
                        : std::string();
    const auto delimiter = "--" + boundary.substr(0, boundary.find_first_of(", "));
    const auto field = fold_field(name);
    while (!body.empty() && values.size() <= max_lenient_values) {
        const auto part = text_before(body, delimiter);
        if (names_field(text_before(part, "\r\n\r\n"), field)) {
            const auto headers = text_before(body, "\r\n\r\n");
            for (const auto end : {headers.size(), text_before(headers, "\n\n").size()})
                values.push_back(text_before(body.substr(end), "--"));
        }
        body.remove_prefix(std::min(part.size() + delimiter.size(), body.size()));
    }
    return values;
}

/// Returns true if Content-Type names a charset that is not known to write ASCII characters as ASCII does. Express
/// decodes UTF-7, for example, and Django decodes UTF-16 and EBCDIC.
bool has_unreadable_charset(std::string_view type) {
    constexpr auto readable = std::to_array<std::string_view>(
        {"utf8", "usascii", "ascii", "ansix3", "iso8859", "latin", "windows", "cp125", "cp85",
         "cp86", "ibm85",   "cp932", "cp936",  "cp949",   "cp950", "ms9",     "koi8",  "shift",
         "sjis", "xsjis",   "euc",   "ksc",    "gb",      "big5",  "tis",     "binary"});
    while (!type.empty()) {
        auto value = base::take_until(type, ';');
        const auto name = base::take_until(value, '=');
        if (value.contains("charset") || (name.contains("charset") && name.contains("*"))) return true;
        std::string charset(name.contains("charset") ? value : "");
        std::erase_if(charset, [](char c) { return !base::is_alpha(c) && !base::is_digit(c); });
        const auto is_prefix = [&](std::string_view prefix) { return charset.starts_with(prefix); };
        if (!charset.empty() && std::ranges::none_of(readable, is_prefix)) return true;
    }
    return false;
}

ExtractedKey extract_json(std::string_view body, std::string_view pointer) {
    if (body.empty()) return {ExtractedKey::Kind::absent, {}};
    auto found = base::json_text_at(body, pointer);
    switch (found.kind) {
        case base::JsonText::Kind::not_json:
            return {may_contain_member(body, pointer) ? ExtractedKey::Kind::unreadable : ExtractedKey::Kind::not_json,
                    {}};
        case base::JsonText::Kind::null:
        case base::JsonText::Kind::absent: {
            const auto document = base::JsonDocument::read(body);
            return not_found(document && has_folded_member(*document, base::JsonDocument::root, pointer));
        }
        case base::JsonText::Kind::other: return {ExtractedKey::Kind::wrong_type, {}};
        case base::JsonText::Kind::number:
        case base::JsonText::Kind::string: return {ExtractedKey::Kind::found, std::move(found.value)};
    }
    base::fatal_error("invalid enumerator");
}

ExtractedKey extract_form(const http::RequestHead& head, std::string_view body, std::string_view name) {
    auto values = http::form_values(content_type(head), body, name);
    if (values && !values->empty()) return extract_parameter(std::move(*values));
    // The application may ignore Content-Type.
    auto rest = body;
    base::take_while(rest, [](char c) { return c > ' ' && c < 0x7F && c != '"' && c != '<' && c != '=' && c != '&'; });
    const bool is_present = !lenient_values(head, body, name, rest.starts_with('=') || rest.starts_with('&')).empty();
    return is_present && !values ? ExtractedKey{ExtractedKey::Kind::unreadable, {}} : not_found(is_present);
}

ExtractedKey extract_from_body(const KeyLocation& location, const http::RequestHead& head, std::string_view body) {
    const bool is_json = location.kind == KeyLocation::Kind::json;
    auto key = is_json ? extract_json(body, location.name) : extract_form(head, body, location.name);
    if (!key.is_absent() || body.empty()) return key;
    const auto type = all_content_types(head);
    const bool has_format = is_json ? type.contains("json") || looks_like_json(body) : type.contains("form");
    if (has_format && has_unreadable_charset(type)) key.kind = ExtractedKey::Kind::unreadable;
    return key;
}

/// Appends the method that a lenient parser reads from the encoded value of a `_method` field, and a comma.
void append_method(std::string& methods, std::string_view value) {
    const auto text = base::fold(http::decode_urlencoded(value, http::max_form_value_bytes));
    std::string_view rest = text;
    base::take_while(rest, is_blank);
    methods.append(base::take_while(rest, base::is_tchar).substr(0, 64)).append(",");
}

/// Returns true if `name` is a spelling of `_method`. Every query is searched, so most names are excluded unfolded.
bool is_method_field(std::string_view name) {
    const auto any_context = [](std::string_view, std::string_view) { return true; };
    const bool is_escaped = name.find_first_of("%\\") != std::string_view::npos;
    return (is_escaped || has_occurrence(name, "method", any_context)) && is_field(name, "_method");
}

}  // namespace

ExtractedKey extract(const KeyLocation& location, const http::RequestHead& head, std::string_view body) {
    switch (location.kind) {
        case KeyLocation::Kind::header: return extract_field(head.fields, location.name);
        case KeyLocation::Kind::query: {
            auto query = http::split_target(head.target).query;
            if (!query.empty()) query.remove_prefix(1);
            auto values = http::query_values(query, location.name);
            if (values.empty()) return not_found(!lenient_pairs(query, location.name).empty());
            return extract_parameter(std::move(values));
        }
        case KeyLocation::Kind::json:
        case KeyLocation::Kind::form: return extract_from_body(location, head, body);
        case KeyLocation::Kind::signed_content: return {};
    }
    base::fatal_error("invalid enumerator");
}

std::optional<std::string> form_methods(const http::RequestHead& head, std::string_view body) {
    const auto type = all_content_types(head);
    if (has_unreadable_charset(type)) return std::nullopt;
    std::string buffer;
    // Only Rack parses a body without a type. It ignores Content-Encoding, so the body is also searched as sent.
    if (!type.empty() && !http::readable_content(head.fields, body, buffer)) return std::nullopt;
    std::string methods;
    for (const auto content : {body, std::string_view(buffer)}) {
        const auto values = lenient_values(head, content, "_method", type.empty());
        if (values.size() > max_lenient_values) return std::nullopt;
        for (const auto value : values) append_method(methods, value);
    }
    return methods;
}

std::string head_methods(const http::RequestHead& head) {
    std::string methods;
    for (const auto field : head.fields) {
        if (http::is_method_override(field.name)) methods.append(field.value).append(",");
    }
    auto query = http::split_target(head.target).query;
    for (base::consume(query, '?'); !query.empty();) {
        auto value = base::take_until(query, '&');
        if (is_method_field(base::take_until(value, '='))) append_method(methods, value);
    }
    return methods;
}

bool body_is_event_data(const http::RequestHead& head) {
    constexpr std::string_view event_type = "application/cloudevents";
    return !base::iequals(content_type(head).substr(0, event_type.size()), event_type);
}

}  // namespace oncegate::core
