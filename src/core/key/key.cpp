// One key out of what the places of a request hold: compounds, alternatives, and what to say when there is none.

#include "core/key/key.hpp"

#include <algorithm>
#include <cstdlib>

#include <fmt/format.h>
#include "core/key/source.hpp"
#include "core/key/syntax.hpp"

namespace oncegate::core {
namespace {

using KeyParts = std::vector<KeyLocation>;
using KeyResult = Result<std::string, KeyError>;

/// A control character opens each part, so that a compound key can never equal a plain one.
constexpr char part_mark = '\x1F';

void append_key_part(std::string& compound, std::string_view part) {
    compound.append(1, part_mark).append(std::to_string(part.size())).append(":").append(part);
}

bool is_in_body(const KeyLocation& location) {
    return location.kind == KeyLocation::Kind::json || location.kind == KeyLocation::Kind::form;
}

bool is_in_body(const KeyParts& parts) {
    return std::any_of(parts.begin(), parts.end(), [](const KeyLocation& part) { return is_in_body(part); });
}

/// "ce-source with ce-id".
std::string describe_all(const KeyParts& parts) {
    std::string text;
    for (const auto& part : parts) text.append(text.empty() ? "" : " with ").append(describe(part));
    return text;
}

/// Parses and joins the values of an alternative whose parts are all present.
KeyResult parse_parts(const KeyRule& rule, const KeyParts& parts, const std::vector<ExtractedKey>& values) {
    std::string compound;
    for (std::size_t i = 0; i < parts.size(); ++i) {
        const bool repeated = values[i].kind == ExtractedKey::Kind::repeated;
        if (repeated) return malformed(rule, parts[i], "was sent more than once.");
        auto key = parse_key_text(rule, parts[i], values[i].text);
        if (!key) return key.error();
        if (parts.size() == 1) return std::move(*key);
        append_key_part(compound, *key);
    }
    return compound;
}

/// What of a compound is there, and what the body is not; empty when nothing helps to say.
std::string explain(const KeyParts& parts, const std::vector<ExtractedKey>& values) {
    std::string there;
    std::string missing;
    std::string notes;
    for (std::size_t i = 0; i < parts.size(); ++i) {
        const auto name = describe(parts[i]);
        auto& list = values[i].is_absent() ? missing : there;
        list.append(list.empty() ? "" : " and ").append(name);
        if (values[i].kind == ExtractedKey::Kind::not_string) {
            notes += fmt::format("In it {} is not a string. ", name);
        }
        if (values[i].kind == ExtractedKey::Kind::not_json && notes.empty()) {
            notes = "Its content is not JSON that can be read here. ";
        }
    }
    if (there.empty()) return notes;
    return fmt::format("It has {} but lacks {}. {}", there, missing, notes);
}

KeyError missing(const KeyRule& rule, std::string_view notes) {
    std::string locations;
    for (const auto& parts : rule.from) locations.append(locations.empty() ? "" : ", or ").append(describe_all(parts));
    const bool plain = rule.from.size() == 1 && rule.from.front().size() == 1;
    const auto hint = plain ? advice(rule, rule.from.front().front()) : "See key.from of this route.";
    return {KeyError::Kind::missing,
            fmt::format("This request needs an idempotency key in {}. {}{}", locations, notes, hint)};
}

/// An event in binary mode: what lies in its content is data, and may well have an `id` of its own.
bool is_binary_event(const KeyRule& rule, const http::RequestHead& head) {
    if (!content_is_event_data(head)) return false;
    return std::any_of(rule.from.begin(), rule.from.end(), [&](const KeyParts& parts) {
        return !parts.empty() && std::all_of(parts.begin(), parts.end(), [&](const KeyLocation& part) {
            return is_event_attribute(part) && head.fields.contains(part.name);
        });
    });
}

}  // namespace

bool reads_content(const KeyRule& rule) {
    return std::any_of(rule.from.begin(), rule.from.end(), [](const KeyParts& parts) { return is_in_body(parts); });
}

Keyless when_missing(const KeyRule& rule, std::chrono::sys_seconds now) {
    switch (rule.required) {
        case KeyRule::Required::yes: return Keyless::refused;
        case KeyRule::Required::no: return Keyless::forwarded;
        case KeyRule::Required::from_date: return now < rule.required_from ? Keyless::deprecated : Keyless::refused;
    }
    std::abort();
}

KeyResult read_key(const KeyRule& rule, const http::RequestHead& head, std::string_view content) {
    const bool head_only = reads_content(rule) && is_binary_event(rule, head);
    std::string notes;
    for (const auto& parts : rule.from) {
        if (parts.empty() || (head_only && is_in_body(parts))) continue;
        // The usual case, a single header field, is parsed without intermediate copies.
        const auto& first = parts.front();
        if (parts.size() == 1 && first.kind == KeyLocation::Kind::header && head.fields.count(first.name) == 1) {
            return parse_key_text(rule, first, head.fields.find(first.name).value_or(""));
        }
        std::vector<ExtractedKey> values;
        for (const auto& part : parts) values.push_back(extract(part, head, content));
        if (std::ranges::none_of(values, &ExtractedKey::is_absent)) return parse_parts(rule, parts, values);
        notes += explain(parts, values);
    }
    return missing(rule, notes);
}

KeyResult parse_key(const KeyRule& rule, std::string_view field_value) {
    const bool named = !rule.from.empty() && !rule.from.front().empty();
    return parse_key_text(rule, named ? rule.from.front().front() : KeyLocation{KeyLocation::Kind::header, "The key"},
                          field_value);
}

std::string join_key(const std::vector<std::string>& parts) {
    if (parts.size() == 1) return parts.front();
    std::string compound;
    for (const auto& part : parts) append_key_part(compound, part);
    return compound;
}

std::vector<std::string_view> key_parts(std::string_view key) {
    if (!key.starts_with(part_mark)) return {key};
    std::vector<std::string_view> parts;
    while (key.starts_with(part_mark)) {
        const auto colon = key.find(':');
        if (colon == std::string_view::npos) break;
        std::size_t length = 0;
        for (const char c : key.substr(1, colon - 1)) length = length * 10 + static_cast<std::size_t>(c - '0');
        parts.push_back(key.substr(colon + 1, length));
        key.remove_prefix(std::min(colon + 1 + length, key.size()));
    }
    return parts;
}

}  // namespace oncegate::core
