// Policy settings that identify a request: `scope`, `credentials.*` and `fingerprint.*`.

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
using core::CredentialPart;
using core::CredentialRule;
using core::FingerprintPart;
using core::FingerprintRule;
using core::Policy;
using core::ScopePart;

/// Describes one kind of entry in the `scope` or `fingerprint.include` list. An entry has the form
/// `KEYWORD[:ARGUMENT][?]`, as in `header:Authorization?`, where `?` marks the value as optional.
template <class Kind>
struct PartSyntax {
    std::string keyword;
    Kind kind;
    /// The argument's placeholder in error messages, such as ":NAME". Empty if the keyword takes no argument.
    std::string argument{};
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
    {"cookie", ScopePart::Kind::cookie, ":COOKIE", true},
    {"caller", ScopePart::Kind::caller, "", true},
};

const std::vector<PartSyntax<CredentialPart::Kind>> credential_syntax{
    {"header", CredentialPart::Kind::header, ":PATTERN"},
    {"cookie", CredentialPart::Kind::cookie, ":PATTERN"},
    {"query", CredentialPart::Kind::query, ":PATTERN"},
    {"client_cert", CredentialPart::Kind::client_cert},
};

const std::vector<PartSyntax<FingerprintPart::Kind>> fingerprint_syntax{
    {"method", FingerprintPart::Kind::method}, {"path", FingerprintPart::Kind::path},
    {"query", FingerprintPart::Kind::query},   {"header", FingerprintPart::Kind::header, ":NAME", true},
    {"body", FingerprintPart::Kind::body},     {"json", FingerprintPart::Kind::json, ":/POINTER"},
    {"host", FingerprintPart::Kind::host},     {"operation", FingerprintPart::Kind::operation},
};

/// Checks a cookie or parameter name. Applications also use names that are not tokens, such as "user[id]".
bool is_plain_name(const std::optional<std::string>& name) {
    return name && !name->empty() && is_request_target(*name) && name->find_first_of("=;,") == std::string::npos;
}

Result<void, Error> check_argument(std::string_view placeholder, const std::optional<std::string>& name) {
    if (placeholder.empty() && name) return Error{"is invalid because this part takes no argument"};
    if (placeholder == ":CLAIM" && (!name || name->empty())) return Error{"requires a claim name, such as jwt:sub"};
    if (placeholder == ":NAME")
        return name && base::is_token(*name) ? check_identity_header(*name) : Error{"requires a valid header name"};
    if (placeholder == ":COOKIE" && (!is_plain_name(name) || name->find('*') != std::string::npos))
        return Error{"requires a valid cookie name, such as cookie:session"};
    if (placeholder == ":PATTERN") {
        if (!is_plain_name(name)) return Error{"requires a valid name"};
        const int allowed = name->starts_with('*') || name->ends_with('*') ? 1 : 0;
        if (std::ranges::count(*name, '*') > allowed)
            return Error{"may contain only one '*', at the start or end of the name"};
    }
    if (placeholder == ":/POINTER") {
        if (!name || !is_json_pointer(*name)) return Error{"requires a valid JSON pointer, such as json:/amount"};
        if (name->empty()) return Error{"refers to the entire body; use 'body' instead"};
    }
    return {};
}

/// Returns a hint for the error message about `part`, a `scope` or `fingerprint.include` entry whose `keyword` is not
/// recognised.
template <class Kind>
std::string part_hint(const std::string& keyword, const std::string& part,
                      const std::vector<PartSyntax<Kind>>& grammar) {
    std::string normalized = base::to_lower(keyword);
    std::ranges::replace(normalized, '-', '_');
    std::vector<std::string> keywords;
    std::vector<std::string> forms;
    for (const auto& syntax : grammar) {
        if (syntax.keyword == normalized)
            return fmt::format("; did you mean '{}{}'?", normalized, part.substr(keyword.size()));
        keywords.push_back(syntax.keyword);
        forms.push_back(syntax.keyword + syntax.argument);
    }
    const bool is_header = normalized != keyword && base::is_token(keyword) && part.find(':') == std::string::npos;
    if (is_header) return fmt::format("; did you mean 'header:{}'?", part);
    auto hint = name_hint(keyword, keywords);
    return hint.starts_with("; did you mean") ? hint : name_hint(keyword, forms);
}

/// Returns true if the part names a header. Header names are case-insensitive, unlike JWT claims and JSON pointers.
bool is_header_part(const ScopePart& part) {
    return part.kind == ScopePart::Kind::header || part.kind == ScopePart::Kind::auth;
}
bool is_header_part(const FingerprintPart& part) { return part.kind == FingerprintPart::Kind::header; }

template <class Part>
bool is_same(const Part& a, const Part& b) {
    return a.kind == b.kind && (is_header_part(a) ? base::iequals(a.name, b.name) : a.name == b.name);
}

template <class Part, class Kind>
std::optional<Part> read_part(const Node& node, Diagnostics& errors, const std::vector<PartSyntax<Kind>>& grammar) {
    auto value = text(node, errors);
    if (!value) return std::nullopt;
    const bool optional = value->ends_with('?');
    if (optional) value->pop_back();
    const auto keyword = value->substr(0, value->find(':'));
    const auto name = keyword == *value ? std::nullopt : std::optional(value->substr(keyword.size() + 1));
    const auto syntax = std::ranges::find(grammar, keyword, &PartSyntax<Kind>::keyword);
    if (syntax == grammar.end())
        return errors.reject(node, "unknown value '{}'{}", node.text, part_hint(keyword, node.text, grammar));
    const auto valid = check_argument(syntax->argument, name);
    if (!valid) return errors.reject(node, "'{}' {}", node.text, valid.error().message);
    Part part;
    part.kind = syntax->kind;
    part.name = name.value_or("");
    if constexpr (requires { part.optional; }) part.optional = optional;
    if (!optional || syntax->can_be_optional) return part;
    return errors.reject(node, "'{}' {}; remove the '?'", node.text,
                         name || keyword == "client_cert" ? "is already optional" : "is always present");
}

/// Reads the `scope` or `fingerprint.include` list. Returns nullopt if any entry is invalid or duplicated.
template <class Part, class Kind>
std::optional<std::vector<Part>> read_parts(const Node& node, Diagnostics& errors,
                                            const std::vector<PartSyntax<Kind>>& grammar,
                                            const std::string& empty_hint) {
    if (node.kind == Node::Kind::scalar) {
        return errors.reject(node, "expected a list; use [{}]", yaml_text(node.text));
    }
    const auto errors_before = errors.count();
    std::vector<Part> parts;
    for (const Node* item : list_items(node, errors, "must contain at least one part; " + empty_hint)) {
        auto part = read_part<Part>(*item, errors, grammar);
        if (!part) continue;
        const bool repeated = std::ranges::any_of(parts, [&](const Part& other) { return is_same(other, *part); });
        if (repeated) errors.add(*item, "'{}' is already in this list", item->text);
        parts.push_back(std::move(*part));
    }
    if (errors.count() != errors_before) return std::nullopt;
    return parts;
}

/// Returns true for JWT claims that change whenever a token is issued. Such claims must not be used in `scope`, because
/// a retry with a refreshed token would be treated as a new request.
bool is_volatile_claim(std::string_view claim) {
    return claim == "exp" || claim == "iat" || claim == "nbf" || claim == "jti";
}

std::optional<std::vector<ScopePart>> read_scope(const Node& node, Diagnostics& errors) {
    auto parts = read_parts<ScopePart>(node, errors, scope_syntax, "use [route] if all clients share one scope");
    if (!parts) return std::nullopt;
    for (const auto& part : *parts) {
        if (part.kind != ScopePart::Kind::jwt || !is_volatile_claim(part.name)) continue;
        return errors.reject(node,
                             "jwt:{} changes with every token, so a retry with a new token would be executed again; "
                             "use a stable claim such as jwt:sub",
                             part.name);
    }
    return parts;
}

std::optional<std::vector<CredentialPart>> read_credential_parts(const Node& node, Diagnostics& errors) {
    std::vector<CredentialPart> parts;
    for (const Node* item : list_items(node, errors)) {
        auto part = read_part<CredentialPart>(*item, errors, credential_syntax);
        if (!part) continue;
        if (part->kind == CredentialPart::Kind::header && base::iequals(part->name, "Cookie"))
            errors.add(*item, "cookies are compared individually; use cookie:NAME or \"cookie:*\"");
        parts.push_back(std::move(*part));
    }
    return parts;
}

/// Reads whether request fingerprinting is disabled (`fingerprint: off`) or enabled (the value is a mapping). Nested
/// settings such as `fingerprint.body` are read separately.
void read_fingerprint(const Node& node, Diagnostics& errors, Policy& policy) {
    if (node.kind == Node::Kind::mapping) {
        policy.fingerprint.off = false;
    } else if (node.kind == Node::Kind::scalar && node.text == "off") {
        policy.fingerprint.off = true;
    } else {
        errors.add(node, "must be 'off' or a mapping with the keys 'include', 'body', 'ignore' or 'mismatch_status'");
    }
}

std::optional<std::vector<FingerprintPart>> read_include(const Node& node, Diagnostics& errors) {
    return read_parts<FingerprintPart>(node, errors, fingerprint_syntax,
                                       "use 'fingerprint: off' to disable fingerprinting");
}

std::optional<std::vector<std::string>> read_ignore(const Node& node, Diagnostics& errors) {
    std::vector<std::string> pointers;
    for (const Node* item : list_items(node, errors)) {
        auto pointer = json_pointer(*item, errors);
        if (!pointer) continue;
        if (pointer->empty()) {
            errors.add(*item,
                       "an empty JSON pointer ignores the entire body; remove 'body' from fingerprint.include instead");
        } else if (std::ranges::find(pointers, *pointer) != pointers.end()) {
            errors.add(*item, "'{}' is already in this list", item->text);
        }
        pointers.push_back(std::move(*pointer));
    }
    return pointers;
}

const Choice<BodyComparison> comparisons{core::named_values<BodyComparison>()};
const Choice<int> mismatch_statuses{{{"422", 422}, {"400", 400}, {"409", 409}}};

bool has_fingerprint(const Policy& policy) { return !policy.fingerprint.off; }

}  // namespace

std::vector<Setting> identity_settings() {
    return {
        field<&Policy::scope>("scope", read_scope),
        field<&Policy::credentials, &CredentialRule::include>("credentials.include", read_credential_parts),
        field<&Policy::credentials, &CredentialRule::ignore>("credentials.ignore", read_credential_parts),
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
