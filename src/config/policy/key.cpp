// The `key.*` policy settings, which define the source and format of the idempotency key.

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/format.hpp"
#include "config/policy/settings.hpp"
#include "config/units.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "core/key/key.hpp"
#include "core/policy/enum_names.hpp"

namespace oncegate::config {

namespace {

using core::KeyLocation;
using core::KeyRule;
using core::KeySyntax;
using core::Policy;
using Locations = std::vector<KeyLocation>;

/// Returns true if `locations` contains `location`. Header names are compared case-insensitively, and all other names,
/// such as those of query parameters, are compared exactly.
bool contains_location(const Locations& locations, const KeyLocation& location) {
    return std::ranges::any_of(locations, [&](const KeyLocation& other) {
        if (other.kind != location.kind) return false;
        return location.kind == KeyLocation::Kind::header ? base::iequals(other.name, location.name)
                                                          : other.name == location.name;
    });
}

bool same_locations(const Locations& a, const Locations& b) {
    return !a.empty() && a.size() == b.size() &&
           std::ranges::all_of(a, [&](const KeyLocation& location) { return contains_location(b, location); });
}

std::optional<KeyLocation> read_location(const Node& node, Diagnostics& errors, bool allow_signed_content) {
    const auto value = text(node, errors);
    if (!value) return std::nullopt;
    const auto colon = value->find(':');
    const auto kind = value->substr(0, colon);
    const auto name = colon == std::string::npos ? std::string() : value->substr(colon + 1);
    const auto reject = [&](const std::string& reason) { return errors.reject(node, "'{}' {}", *value, reason); };
    if (kind == "header") {
        if (!base::is_token(name)) return reject("requires a valid header name, such as header:Idempotency-Key");
        if (const auto usable = check_identity_header(name); !usable) return reject(usable.error().message);
        return KeyLocation{KeyLocation::Kind::header, name};
    }
    if (kind == "json") {
        if (!is_json_pointer(name) || name.empty()) return reject("requires a valid JSON pointer, such as json:/id");
        return KeyLocation{KeyLocation::Kind::json, name};
    }
    if (kind == "query" || kind == "form") {
        if (name.empty()) return reject(fmt::format("requires a parameter name; use {}:NAME", kind));
        return KeyLocation{kind == "query" ? KeyLocation::Kind::query : KeyLocation::Kind::form, name};
    }
    std::vector<std::string> known{"header:NAME", "query:NAME", "json:/POINTER", "form:NAME"};
    if (allow_signed_content) {
        if (*value == "signed_content") return KeyLocation{KeyLocation::Kind::signed_content, {}};
        known.emplace_back("signed_content");
    }
    return reject("is not a valid key source" + name_hint(kind, known));
}

/// Reads an `{all: [...]}` list in `key.from`, which builds the idempotency key from several request values. A request
/// must supply every value in the list.
Locations read_compound_key(const Node& list, Diagnostics& errors) {
    Locations parts;
    for (const Node* item : list_items(list, errors, "must contain at least one key source")) {
        auto part = key_location(*item, errors);
        if (!part) continue;
        if (contains_location(parts, *part)) errors.add(*item, "{} is already in this list", yaml_text(*part));
        parts.push_back(std::move(*part));
    }
    if (has_kind(parts, KeyLocation::Kind::json) && has_kind(parts, KeyLocation::Kind::form)) {
        errors.add(list, "cannot combine json and form sources because a request body has only one format");
    }
    return parts;
}

Locations read_alternative(const Node& node, Diagnostics& errors) {
    if (node.kind == Node::Kind::mapping) {
        Section section(node, errors);
        const Node* all = section.find("all");
        section.finish();
        return all == nullptr ? Locations{} : read_compound_key(*all, errors);
    }
    auto single = read_location(node, errors, true);
    return single ? Locations{std::move(*single)} : Locations{};
}

void read_from(const Node& node, Diagnostics& errors, Policy& policy) {
    std::vector<Locations> from;
    if (node.kind == Node::Kind::mapping) {
        Section section(node, errors);
        if (const Node* all = section.find("all")) from.push_back(read_compound_key(*all, errors));
        if (const Node* any = section.find("any")) {
            for (const Node* item : list_items(*any, errors, "must contain at least one key source")) {
                auto parts = read_alternative(*item, errors);
                const auto same = [&](const Locations& other) { return same_locations(parts, other); };
                if (std::ranges::any_of(from, same)) errors.add(*item, "is already in this list");
                if (!from.empty() && has_kind(from.back(), KeyLocation::Kind::signed_content))
                    errors.add(*item, "is never used, because it follows signed_content");
                from.push_back(std::move(parts));
            }
        }
        section.finish();
        if ((node.find("any") == nullptr) == (node.find("all") == nullptr))
            errors.add(node, "must have either the key 'any' or the key 'all'");
    } else {
        from.push_back(read_alternative(node, errors));
    }
    policy.key.from = std::move(from);
}

void read_pattern(const Node& node, Diagnostics& errors, Policy& policy) {
    const auto value = text(node, errors);
    if (!value) return;
    auto compiled = core::KeyPattern::compile(*value);
    if (!compiled) {
        errors.add(node, "invalid regular expression (RE2 syntax): {}", compiled.error().message);
        return;
    }
    policy.key.pattern_text = *value;
    policy.key.pattern = value->empty() ? nullptr : std::move(*compiled);
}

const Choice<KeySyntax> syntaxes{core::named_values<KeySyntax>()};

}  // namespace

std::optional<KeyLocation> key_location(const Node& node, Diagnostics& errors) {
    return read_location(node, errors, false);
}

std::vector<Setting> key_settings() {
    return {
        {"key.from", read_from, [](const Policy& p) { return yaml_text(p.key.from); }},
        field<&Policy::key, &KeyRule::required>("key.required", flag),
        field<&Policy::key, &KeyRule::syntax>("key.syntax", syntaxes),
        field<&Policy::key, &KeyRule::min_length>("key.min_length", Integer{}),
        field<&Policy::key, &KeyRule::max_length>("key.max_length", Integer{}),
        {"key.pattern", read_pattern, [](const Policy& p) { return yaml_text(p.key.pattern_text); }},
        field<&Policy::key, &KeyRule::reject_personal_data>("key.reject_personal_data", flag),
        field<&Policy::key, &KeyRule::ignore_uuid_case>("key.ignore_uuid_case", flag),
    };
}

}  // namespace oncegate::config
