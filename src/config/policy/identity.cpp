// The rows of `scope` and `fingerprint.*`: whose key it is, and what makes two requests the same.

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/format.hpp"
#include "config/policy/settings.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "core/policy/enum_names.hpp"

namespace oncegate::config {

namespace {

using core::BodyComparison;
using core::FingerprintPart;
using core::FingerprintRule;
using core::Policy;
using core::ScopePart;

/// The syntax of a scope or fingerprint part: `KEYWORD[:ARGUMENT][?]`.
template <class Kind>
struct PartSyntax {
    std::string keyword;
    Kind kind;
    std::string argument{};  ///< The placeholder shown in hints. Empty if the part takes no argument.
    bool can_be_optional = false;
};

const std::vector<PartSyntax<ScopePart::Kind>> scope_syntax{
    {"route", ScopePart::Kind::route},
    {"method", ScopePart::Kind::method},
    {"host", ScopePart::Kind::host, "", true},
    {"path", ScopePart::Kind::path},
    {"header", ScopePart::Kind::header, ":NAME", true},
    {"jwt", ScopePart::Kind::jwt, ":CLAIM", true},
    {"client_cert", ScopePart::Kind::client_cert, "", true},
    {"client_ip", ScopePart::Kind::client_ip},
    {"auth", ScopePart::Kind::auth, ":NAME", true},
};

const std::vector<PartSyntax<FingerprintPart::Kind>> fingerprint_syntax{
    {"method", FingerprintPart::Kind::method}, {"path", FingerprintPart::Kind::path},
    {"query", FingerprintPart::Kind::query},   {"header", FingerprintPart::Kind::header, ":NAME", true},
    {"body", FingerprintPart::Kind::body},     {"json", FingerprintPart::Kind::json, ":/POINTER"},
};

Result<void, Error> check_argument(std::string_view placeholder, const std::optional<std::string>& name) {
    if (placeholder.empty() && name) return Error{"takes no name"};
    if (placeholder == ":CLAIM" && (!name || name->empty())) return Error{"does not name a claim"};
    if (placeholder == ":NAME")
        return name && base::is_token(*name) ? check_identity_header(*name) : Error{"does not name a header"};
    if (placeholder == ":/POINTER") {
        if (!name || !is_json_pointer(*name)) return Error{"does not hold a JSON pointer; write json:/amount"};
        if (name->empty()) return Error{"is the whole body; write body"};
    }
    return {};
}

/// Suggests a replacement for the unknown `keyword` of `part`.
template <class Kind>
std::string part_hint(const std::string& keyword, const std::string& part, const std::vector<PartSyntax<Kind>>& words) {
    std::string normalized = base::to_lower(keyword);
    std::ranges::replace(normalized, '-', '_');
    std::vector<std::string> keywords;
    std::vector<std::string> forms;
    for (const auto& word : words) {
        if (word.keyword == normalized) return fmt::format("; did you mean '{}'?", normalized);
        keywords.push_back(word.keyword);
        forms.push_back(word.keyword + word.argument);
    }
    const bool is_header = normalized != keyword && base::is_token(keyword) && part.find(':') == std::string::npos;
    if (is_header) return fmt::format("; did you mean 'header:{}'?", part);
    auto hint = name_hint(keyword, keywords);
    return hint.starts_with("; did you mean") ? hint : name_hint(keyword, forms);
}

/// Field names are equal whatever their case; names of claims and members are not.
bool names_a_field(const ScopePart& part) {
    return part.kind == ScopePart::Kind::header || part.kind == ScopePart::Kind::auth;
}
bool names_a_field(const FingerprintPart& part) { return part.kind == FingerprintPart::Kind::header; }

template <class Part>
bool is_same(const Part& a, const Part& b) {
    return a.kind == b.kind && (names_a_field(a) ? base::iequals(a.name, b.name) : a.name == b.name);
}

template <class Part, class Kind>
std::optional<Part> read_part(const Node& node, Diagnostics& errors, const std::vector<PartSyntax<Kind>>& words) {
    auto written = text(node, errors);
    if (!written) return std::nullopt;
    const bool optional = written->ends_with('?');
    if (optional) written->pop_back();
    const auto keyword = written->substr(0, written->find(':'));
    const auto name = keyword == *written ? std::nullopt : std::optional(written->substr(keyword.size() + 1));
    const auto word = std::ranges::find(words, keyword, &PartSyntax<Kind>::keyword);
    if (word == words.end())
        return errors.reject(node, "'{}' is not known{}", node.text, part_hint(keyword, node.text, words));
    const auto valid = check_argument(word->argument, name);
    if (!valid) return errors.reject(node, "'{}' {}", node.text, valid.error().message);
    if (!optional || word->can_be_optional) return Part{word->kind, name.value_or(""), optional};
    return errors.reject(node, "'{}' {}; leave the '?' out", node.text,
                         name ? "may be absent, which is a value of its own" : "is always there");
}

/// The parts of a list, nothing after any problem. Repeats are refused: they promise something that is not there.
template <class Part, class Kind>
std::optional<std::vector<Part>> read_parts(const Node& node, Diagnostics& errors,
                                            const std::vector<PartSyntax<Kind>>& words, const std::string& empty_hint) {
    if (node.kind == Node::Kind::scalar) {
        return errors.reject(node, "a list is expected here; write [{}]", yaml_text(node.text));
    }
    const auto before = errors.count();
    std::vector<Part> parts;
    for (const Node* item : items_of(node, errors, "must name at least one part; " + empty_hint)) {
        auto part = read_part<Part>(*item, errors, words);
        if (!part) continue;
        const bool repeated = std::ranges::any_of(parts, [&](const Part& other) { return is_same(other, *part); });
        if (repeated) errors.add(*item, "'{}' is already in this list", item->text);
        parts.push_back(std::move(*part));
    }
    if (errors.count() != before) return std::nullopt;
    return parts;
}

/// Claims that are new with each token: a retry under a refreshed one would be somebody else's.
bool is_volatile_claim(std::string_view claim) {
    return claim == "exp" || claim == "iat" || claim == "nbf" || claim == "jti";
}

std::optional<std::vector<ScopePart>> read_scope(const Node& node, Diagnostics& errors) {
    auto parts = read_parts<ScopePart>(node, errors, scope_syntax, "[route] when all clients share one scope");
    if (!parts) return std::nullopt;
    for (const auto& part : *parts) {
        if (part.kind != ScopePart::Kind::jwt || !is_volatile_claim(part.name)) continue;
        return errors.reject(node,
                             "jwt:{} is another with each token, so that no retry would find its first request; "
                             "take one that stays, such as jwt:sub",
                             part.name);
    }
    return parts;
}

/// `off` as a whole, or a mapping, whose keys are rows of their own.
void read_fingerprint(const Node& node, Diagnostics& errors, Policy& policy) {
    if (node.kind == Node::Kind::mapping) {
        policy.fingerprint.off = false;
    } else if (node.kind == Node::Kind::scalar && node.text == "off") {
        policy.fingerprint.off = true;
    } else {
        errors.add(node, "must be off, or a mapping with include, body, ignore, mismatch_status");
    }
}

std::optional<std::vector<FingerprintPart>> read_include(const Node& node, Diagnostics& errors) {
    return read_parts<FingerprintPart>(node, errors, fingerprint_syntax, "write fingerprint: off to compare nothing");
}

std::optional<std::vector<std::string>> read_ignore(const Node& node, Diagnostics& errors) {
    std::vector<std::string> pointers;
    for (const Node* item : items_of(node, errors)) {
        auto pointer = json_pointer(*item, errors);
        if (!pointer) continue;
        if (pointer->empty()) {
            errors.add(*item, "is the whole body; leave body out of fingerprint.include instead");
        } else if (std::ranges::find(pointers, *pointer) != pointers.end()) {
            errors.add(*item, "'{}' is already in this list", item->text);
        }
        pointers.push_back(std::move(*pointer));
    }
    return pointers;
}

const Choice<BodyComparison> comparisons{core::named_values<BodyComparison>()};
const Choice<int> mismatch_statuses{{{"422", 422}, {"400", 400}, {"409", 409}}};

/// Rows that mean nothing while the fingerprint is off are not shown then.
bool has_fingerprint(const Policy& policy) { return !policy.fingerprint.off; }

}  // namespace

std::vector<Setting> identity_settings() {
    return {
        field<&Policy::scope>("scope", read_scope),
        {"fingerprint", read_fingerprint, [](const Policy& p) { return std::string(p.fingerprint.off ? "off" : ""); }},
        shown_if(has_fingerprint,
                 field<&Policy::fingerprint, &FingerprintRule::include>("fingerprint.include", read_include)),
        shown_if(has_fingerprint, field<&Policy::fingerprint, &FingerprintRule::body>("fingerprint.body", comparisons)),
        shown_if(has_fingerprint,
                 field<&Policy::fingerprint, &FingerprintRule::ignore>("fingerprint.ignore", read_ignore)),
        shown_if(has_fingerprint, field<&Policy::fingerprint, &FingerprintRule::mismatch_status>(
                                      "fingerprint.mismatch_status", mismatch_statuses)),
    };
}

}  // namespace oncegate::config
