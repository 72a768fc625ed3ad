// The error messages are for client developers: they state what to send and which setting requires it. They never
// quote the received value, because keys must not appear in logs.

#include "core/key/syntax.hpp"

#include <fmt/format.h>
#include <re2/re2.h>

#include <algorithm>
#include <vector>

#include "base/text/encoding.hpp"
#include "core/key/pii.hpp"
#include "http/field_values.hpp"
#include "http/form/form.hpp"
#include "http/known_fields.hpp"
#include "http/structured_field.hpp"

namespace oncegate::core {

namespace {

using KeyResult = Result<std::string, KeyError>;

constexpr std::string_view example_key = "8e03978e-40d5-43e8-bc93-6894a57f9324";

KeyError invalid(const KeyLocation& location, std::string_view reason) {
    auto detail = describe(location);
    if (location.kind != KeyLocation::Kind::header) detail.front() = 'T';
    return {KeyError::Kind::invalid, fmt::format("{} {}", detail, reason)};
}

std::string header_usage_hint(KeySyntax syntax, std::string_view name) {
    if (syntax == KeySyntax::string) {
        return fmt::format("Send a header such as {}: \"{}\", including the double quotes.", name, example_key);
    }
    if (syntax == KeySyntax::bare) {
        return fmt::format("Send a header such as {}: {}, without quotes.", name, example_key);
    }
    return fmt::format("Send a header such as {}: \"{}\", with or without the quotes.", name, example_key);
}

/// Parses a Structured Field String (RFC 9651). Parameters are validated and then ignored.
KeyResult parse_string(const KeyRule& rule, const KeyLocation& location, std::string_view value) {
    auto item = http::sf::parse_item(value);
    if (!item) {
        const auto& failure = item.error();
        return malformed(
            rule, location,
            fmt::format("is not a valid Structured Field (byte {}: {}).", failure.position, failure.reason));
    }
    auto* text = std::get_if<std::string>(&item->value);
    if (text == nullptr) return malformed(rule, location, "is not a quoted string.");
    return std::move(*text);
}

std::string_view trim_spaces(std::string_view text) {
    while (!text.empty() && text.front() == ' ') text.remove_prefix(1);
    while (!text.empty() && text.back() == ' ') text.remove_suffix(1);
    return text;
}

/// Parses an unquoted key as most SDKs send it: printable ASCII, possibly with inner spaces. Rejects characters that
/// clients encode inconsistently, and commas, which appear when an intermediary joins repeated fields.
KeyResult parse_bare(const KeyRule& rule, const KeyLocation& location, std::string_view value) {
    value = trim_spaces(value);
    for (const char c : value) {
        if (c == ',') {
            return malformed(rule, location, "contains a comma or was sent more than once.");
        }
        if (c == '"') return malformed(rule, location, "contains a double quote.");
        if (c == '\\') return malformed(rule, location, "contains a backslash.");
        if (c < 0x20 || c > 0x7E) {
            return malformed(rule, location, "contains a character that is not printable ASCII.");
        }
    }
    return std::string(value);
}

/// Validates an already decoded key from a JSON member, a parameter or a CloudEvents attribute.
KeyResult check_text(const KeyRule& rule, const KeyLocation& location, std::string text) {
    if (!base::is_utf8(text)) return malformed(rule, location, "is not valid UTF-8.");
    if (base::has_control_character(text)) return malformed(rule, location, "contains a control character.");
    if (trim_spaces(text).empty()) return malformed(rule, location, "is empty.");
    return text;
}

/// Unquotes the value and percent-decodes it once (CloudEvents HTTP binding 1.0.2 §3.1.3.2), so that an event has the
/// same key in binary and structured mode. Senders must encode spaces as %20, so ", " indicates that an intermediary
/// joined repeated fields.
KeyResult parse_event_attribute(const KeyRule& rule, const KeyLocation& location, std::string_view value) {
    value = trim_spaces(value);
    const bool printable = std::all_of(value.begin(), value.end(), [](char c) { return c >= 0x20 && c <= 0x7E; });
    if (!printable) return malformed(rule, location, "contains a character that is not printable ASCII.");
    std::string text(value);
    if (value.starts_with('"')) {
        auto unquoted = http::take_quoted_string(value);
        if (!unquoted || !value.empty())
            return malformed(rule, location, "starts with a double quote but is not a valid quoted string.");
        text = std::move(*unquoted);
    } else if (value.contains(", ")) {
        return malformed(rule, location, "contains a comma followed by a space, or was sent more than once.");
    }
    return check_text(rule, location, http::decode_urlencoded(text, text.size(), http::UrlencodedBytes::Plus::is_plus));
}

KeyResult parse_by_location(const KeyRule& rule, const KeyLocation& location, std::string_view text) {
    if (location.kind != KeyLocation::Kind::header) return check_text(rule, location, std::string(text));
    if (base::trim_ows(text).empty()) return malformed(rule, location, "is empty.");
    if (rule.syntax == KeySyntax::string) return parse_string(rule, location, text);
    if (is_event_attribute(location)) return parse_event_attribute(rule, location, text);
    const bool quoted = rule.syntax == KeySyntax::any && trim_spaces(text).starts_with('"');
    auto key = quoted ? parse_string(rule, location, text) : parse_bare(rule, location, text);
    if (key || !accepts_any_value(rule, location)) return key;
    std::string encoded;
    for (const char c : base::trim_ows(text)) {
        const auto byte = static_cast<unsigned char>(c);
        encoded += byte < 0x20 || byte > 0x7E ? fmt::format("%{:02X}", byte) : std::string(1, c);
    }
    return encoded;
}

/// Counts the code points in valid UTF-8.
std::size_t count_characters(std::string_view text) {
    return static_cast<std::size_t>(std::count_if(
        text.begin(), text.end(), [](char c) { return (static_cast<unsigned char>(c) & 0xC0U) != 0x80; }));
}

Result<void, KeyError> check_limits(const KeyRule& rule, const KeyLocation& location, std::string_view key) {
    if (count_characters(key) > rule.max_length) {
        return invalid(location, fmt::format("is too long. This route allows at most {} characters.", rule.max_length));
    }
    if (rule.pattern && !rule.pattern->matches(key)) {
        return invalid(location, fmt::format("has the wrong format. The whole key must match {}.", rule.pattern_text));
    }
    const auto personal = rule.reject_personal_data ? find_personal_data(key) : PersonalData::none;
    if (personal == PersonalData::none) return {};
    return invalid(location, fmt::format("appears to contain {}. This route rejects keys with personal data. "
                                         "Send a random value, such as a UUID.",
                                         describe(personal)));
}

/// The text that common languages produce for a variable that is unset, or that does not hold a string.
constexpr auto placeholders = std::to_array<std::string_view>(
    {"undefined", "null", "NULL", "None", "nil", "<nil>", "[object Object]", "[object Promise]",
     "00000000-0000-0000-0000-000000000000", "00000000000000000000000000000000"});

/// Returns true if `text` is a list of identical copies of one value, which can itself contain commas.
bool repeats_one_value(std::string_view text) {
    if (!text.contains(',')) return false;
    std::vector<std::string_view> members;
    http::for_each_element(text, [&](std::string_view member) { members.push_back(member); });
    // Six copies are also two or three copies of a longer value, so the prime factors of the count suffice.
    const auto count = std::ssize(members);
    for (std::ptrdiff_t copies = 2, rest = count; rest > 1; ++copies) {
        if (rest % copies != 0) continue;
        if (std::equal(members.begin() + count / copies, members.end(), members.begin())) return true;
        while (rest % copies == 0) rest /= copies;
    }
    return false;
}

}  // namespace

Result<std::shared_ptr<const KeyPattern>, Error> KeyPattern::compile(std::string_view expression) {
    re2::RE2::Options options;
    options.set_log_errors(false);
    options.set_never_capture(true);
    options.set_max_mem(1 << 20);
    KeyPattern pattern;
    pattern.expression_ = std::make_shared<re2::RE2>(std::string(expression), options);
    if (!pattern.expression_->ok()) return Error{pattern.expression_->error()};
    return std::make_shared<const KeyPattern>(std::move(pattern));
}

bool KeyPattern::matches(std::string_view key) const {
    return re2::RE2::FullMatch(re2::StringPiece(key.data(), key.size()), *expression_);
}

bool is_uuid(std::string_view text) {
    constexpr std::string_view form = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
    const auto matches = [](char c, char expected) { return expected == '-' ? c == '-' : base::hex_value(c) >= 0; };
    return text.size() == form.size() && std::equal(text.begin(), text.end(), form.begin(), matches);
}

bool is_key_header(std::string_view name) {
    if (std::ranges::any_of(key_headers, [&](auto header) { return base::iequals(header, name); })) return true;
    constexpr std::string_view stem = "idempoten";
    if (std::ranges::search(name, stem, {}, base::lower).empty()) return false;
    return http::known_field(name).id == http::FieldId::other;
}

bool accepts_any_value(const KeyRule& rule, const KeyLocation& location) {
    return rule.syntax == KeySyntax::any && location.kind == KeyLocation::Kind::header &&
           !base::iequals(location.name, key_headers.front()) && is_key_header(location.name);
}

std::string describe(const KeyLocation& location) {
    switch (location.kind) {
        case KeyLocation::Kind::header: return location.name;
        case KeyLocation::Kind::query: return fmt::format("the query parameter {}", location.name);
        case KeyLocation::Kind::json: return fmt::format("the JSON member {}", location.name);
        case KeyLocation::Kind::form: return fmt::format("the form field {}", location.name);
        case KeyLocation::Kind::signed_content: return "the signed content";
    }
    return location.name;
}

std::string usage_hint(const KeyRule& rule, const KeyLocation& location) {
    if (is_event_attribute(location) && rule.syntax != KeySyntax::string) {
        return fmt::format("Send {} encoded as specified by the CloudEvents HTTP binding.", location.name);
    }
    if (location.kind == KeyLocation::Kind::header) return header_usage_hint(rule.syntax, location.name);
    if (location.kind == KeyLocation::Kind::json) {
        return fmt::format("Send the key as a string at {} in a JSON body.", location.name);
    }
    const auto* container = location.kind == KeyLocation::Kind::query ? "query" : "form";
    return fmt::format("Send a parameter such as {}={} in the {}.", location.name, example_key, container);
}

bool is_event_attribute(const KeyLocation& location) {
    constexpr std::string_view prefix = "ce-";
    return location.kind == KeyLocation::Kind::header &&
           base::iequals(std::string_view(location.name).substr(0, prefix.size()), prefix);
}

KeyError malformed(const KeyRule& rule, const KeyLocation& location, std::string_view reason) {
    return invalid(location, fmt::format("{} {}", reason, usage_hint(rule, location)));
}

KeyResult parse_key_text(const KeyRule& rule, const KeyLocation& location, std::string_view text) {
    auto key = parse_by_location(rule, location, text);
    if (!key) return key;
    if (key->empty()) return malformed(rule, location, "contains an empty key.");
    if (const auto valid = check_limits(rule, location, *key); !valid) return valid.error();
    if (rule.ignore_uuid_case && is_uuid(*key)) return base::to_lower(*key);
    return key;
}

KeyResult parse_sent_key(const KeyRule& rule, const KeyLocation& location, std::string_view text) {
    // A retry hook that appends the header in each attempt would otherwise give each attempt its own record.
    if (accepts_any_value(rule, location) && repeats_one_value(text))
        return malformed(rule, location, "was sent more than once.");
    auto key = parse_key_text(rule, location, text);
    const bool is_placeholder = key && std::ranges::contains(placeholders, *key);
    // An event or a tenant can have a nil ID, so other locations accept these values.
    if (!is_placeholder || location.kind != KeyLocation::Kind::header || !is_key_header(location.name)) return key;
    return invalid(location,
                   "is a placeholder, such as undefined, null or the nil UUID. The client probably sent a variable "
                   "that does not contain the key. Send a new random value, such as a UUID, for each operation.");
}

}  // namespace oncegate::core
