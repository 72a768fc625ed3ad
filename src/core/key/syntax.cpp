// The faults' texts are for the developer of the client: they say what to send and which setting asks for it, and hold
// nothing of what was sent, because keys do not belong in logs.

#include "core/key/syntax.hpp"

#include <algorithm>

#include <fmt/format.h>
#include "base/text/hex.hpp"
#include "base/text/utf8.hpp"
#include "core/key/pattern.hpp"
#include "core/key/pii.hpp"
#include "http/field_parameters.hpp"
#include "http/form/urlencoded.hpp"
#include "http/structured_field.hpp"

namespace oncegate::core {
namespace {

using KeyResult = Result<std::string, KeyError>;

constexpr std::string_view example_key = "8e03978e-40d5-43e8-bc93-6894a57f9324";

KeyError invalid(const KeyLocation& location, std::string_view what) {
    auto detail = describe(location);
    if (location.kind != KeyLocation::Kind::header) detail.front() = 'T';
    return {KeyError::Kind::invalid, fmt::format("{} {}", detail, what)};
}

std::string field_advice(KeySyntax syntax, std::string_view name) {
    if (syntax == KeySyntax::string) {
        return fmt::format(
            "Send {}: \"{}\", with the double quotes (key.syntax is string here: a Structured Field String of "
            "RFC 9651; with key.syntax: any the quotes may be left out).",
            name, example_key);
    }
    if (syntax == KeySyntax::bare) {
        return fmt::format("Send {}: {}, without quotes (key.syntax is bare here).", name, example_key);
    }
    return fmt::format("Send {}: \"{}\" or the same without the quotes (key.syntax is any here).", name, example_key);
}

/// Parameters are parsed, and ignored.
KeyResult parse_string(const KeyRule& rule, const KeyLocation& location, std::string_view value) {
    auto item = http::sf::parse_item(value);
    if (!item) {
        const auto& failure = item.error();
        return malformed(
            rule, location,
            fmt::format("is not a valid Structured Field (byte {}: {}).", failure.position, failure.reason));
    }
    auto* text = std::get_if<std::string>(&item->value);
    if (text == nullptr) return malformed(rule, location, "is not a String: its value is not in double quotes.");
    return std::move(*text);
}

std::string_view trim_spaces(std::string_view text) {
    while (!text.empty() && text.front() == ' ') text.remove_prefix(1);
    while (!text.empty() && text.back() == ' ') text.remove_suffix(1);
    return text;
}

/// Printable ASCII with inner spaces, as SDKs send it. What clients encode in different ways, and what a doubled
/// header leaves behind when it has been joined, is refused.
KeyResult parse_bare(const KeyRule& rule, const KeyLocation& location, std::string_view value) {
    value = trim_spaces(value);
    for (const char c : value) {
        if (c == ',') {
            return malformed(rule, location, "holds a comma, which also is what a field sent twice looks like.");
        }
        if (c == '"') return malformed(rule, location, "holds a double quote.");
        if (c == '\\') return malformed(rule, location, "holds a backslash.");
        if (c < 0x20 || c > 0x7E) {
            return malformed(rule, location, "holds a character that is not printable ASCII.");
        }
    }
    return std::string(value);
}

/// C0, DEL and C1 of a text that is UTF-8.
bool has_control_character(std::string_view text) {
    for (std::size_t i = 0; i < text.size(); ++i) {
        const auto byte = static_cast<unsigned char>(text[i]);
        if (byte < 0x20 || byte == 0x7F) return true;
        if (byte == 0xC2 && static_cast<unsigned char>(text[i + 1]) < 0xA0) return true;
    }
    return false;
}

/// The text that other places of the request hold as it is: JSON, parameters, CloudEvents attributes.
KeyResult check_text(const KeyRule& rule, const KeyLocation& location, std::string text) {
    if (!base::is_utf8(text)) return malformed(rule, location, "holds bytes that are not UTF-8.");
    if (has_control_character(text)) return malformed(rule, location, "holds a control character.");
    if (trim_spaces(text).empty()) return malformed(rule, location, "is empty.");
    return text;
}

/// CloudEvents HTTP binding 1.0.2 §3.1.3.2: a quoted-string is unquoted, then one round of percent-decoding. So an
/// event has the same key in binary and in structured mode. A comma with a space is what a field sent twice looks like
/// after a hop has joined it; senders write that space as %20.
KeyResult parse_event_attribute(const KeyRule& rule, const KeyLocation& location, std::string_view value) {
    value = trim_spaces(value);
    const bool printable = std::all_of(value.begin(), value.end(), [](char c) { return c >= 0x20 && c <= 0x7E; });
    if (!printable) return malformed(rule, location, "holds a character that is not printable ASCII.");
    std::string text(value);
    if (value.starts_with('"')) {
        auto inside = http::take_quoted_string(value);
        if (!inside || !value.empty())
            return malformed(rule, location, "begins with a double quote and is not one quoted string.");
        text = std::move(*inside);
    } else if (value.find(", ") != std::string_view::npos) {
        return malformed(rule, location, "holds a comma and a space, which is what a field sent twice looks like.");
    }
    return check_text(rule, location, http::decode_urlencoded(text, text.size(), http::UrlencodedBytes::Plus::is_plus));
}

KeyResult parse_by_location(const KeyRule& rule, const KeyLocation& location, std::string_view text) {
    if (location.kind != KeyLocation::Kind::header) return check_text(rule, location, std::string(text));
    if (base::trim_ows(text).empty()) return malformed(rule, location, "is empty.");
    if (rule.syntax == KeySyntax::string) return parse_string(rule, location, text);
    if (is_event_attribute(location)) return parse_event_attribute(rule, location, text);
    const bool quoted = rule.syntax == KeySyntax::any && trim_spaces(text).starts_with('"');
    return quoted ? parse_string(rule, location, text) : parse_bare(rule, location, text);
}

/// Of a text that is UTF-8.
std::size_t count_characters(std::string_view text) {
    return static_cast<std::size_t>(std::count_if(
        text.begin(), text.end(), [](char c) { return (static_cast<unsigned char>(c) & 0xC0U) != 0x80; }));
}

Result<void, KeyError> check_limits(const KeyRule& rule, const KeyLocation& location, std::string_view key) {
    const auto characters = count_characters(key);
    if (characters < rule.min_length) {
        return invalid(location,
                       fmt::format("is too short: this route takes keys of at least {} characters (key.min_length).",
                                   rule.min_length));
    }
    if (characters > rule.max_length) {
        return invalid(location,
                       fmt::format("is too long: this route takes keys of at most {} characters (key.max_length).",
                                   rule.max_length));
    }
    if (rule.pattern && !rule.pattern->matches(key)) {
        return invalid(
            location,
            fmt::format("does not have the form that this route asks for (key.pattern): the whole key must match {} .",
                        rule.pattern_text));
    }
    const auto personal = rule.reject_personal_data ? find_personal_data(key) : PersonalData::none;
    if (personal == PersonalData::none) return {};
    return invalid(location, fmt::format("holds what looks like {}; this route refuses keys with personal data "
                                         "(key.reject_personal_data). Send a random value, such as a UUID.",
                                         describe(personal)));
}

/// RFC 9562 §4: 8-4-4-4-12 hexadecimal digits, of any version.
bool is_uuid(std::string_view text) {
    constexpr std::string_view form = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
    const auto fits = [](char c, char expected) { return expected == '-' ? c == '-' : base::hex_value(c) >= 0; };
    return text.size() == form.size() && std::equal(text.begin(), text.end(), form.begin(), fits);
}

}  // namespace

std::string describe(const KeyLocation& location) {
    switch (location.kind) {
        case KeyLocation::Kind::header: return location.name;
        case KeyLocation::Kind::query: return fmt::format("the query parameter {}", location.name);
        case KeyLocation::Kind::json: return fmt::format("the JSON member {}", location.name);
        case KeyLocation::Kind::form: return fmt::format("the form field {}", location.name);
    }
    return location.name;
}

std::string advice(const KeyRule& rule, const KeyLocation& location) {
    if (is_event_attribute(location) && rule.syntax != KeySyntax::string) {
        return fmt::format("Send {} as the HTTP binding of CloudEvents writes it.", location.name);
    }
    if (location.kind == KeyLocation::Kind::header) return field_advice(rule.syntax, location.name);
    if (location.kind == KeyLocation::Kind::json) {
        return fmt::format("Send the key as a string at {} of a JSON body.", location.name);
    }
    const auto* container = location.kind == KeyLocation::Kind::query ? "query" : "form";
    return fmt::format("Send {}={} in the {}.", location.name, example_key, container);
}

bool is_event_attribute(const KeyLocation& location) {
    constexpr std::string_view prefix = "ce-";
    return location.kind == KeyLocation::Kind::header &&
           base::iequals(std::string_view(location.name).substr(0, prefix.size()), prefix);
}

KeyError malformed(const KeyRule& rule, const KeyLocation& location, std::string_view what) {
    return invalid(location, fmt::format("{} {}", what, advice(rule, location)));
}

KeyResult parse_key_text(const KeyRule& rule, const KeyLocation& location, std::string_view text) {
    auto key = parse_by_location(rule, location, text);
    if (!key) return key;
    if (key->empty()) return malformed(rule, location, "holds an empty key.");
    if (const auto valid = check_limits(rule, location, *key); !valid) return valid.error();
    if (rule.ignore_uuid_case && is_uuid(*key)) return base::to_lower(*key);
    return key;
}

}  // namespace oncegate::core
