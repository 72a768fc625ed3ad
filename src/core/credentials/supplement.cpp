#include "core/credentials/supplement.hpp"

#include <algorithm>
#include <array>

#include "base/text/ascii.hpp"
#include "http/cookie.hpp"
#include "http/field_values.hpp"

namespace oncegate::core {

namespace {

bool may_be_secret(const CredentialSource& source, CredentialKind kind, std::string_view value) {
    // A scheme is no part of the secret. Otherwise "Bearer undefined" would be long enough.
    const auto space = value.find(' ');
    if (kind == CredentialKind::header && space != value.npos && base::is_token(value.substr(0, space)))
        value.remove_prefix(space + 1);
    // Other callers know a copy of the key, and a URL such as that in the cookie authjs.callback-url.
    const bool is_url = value.starts_with("http:") || value.starts_with("https:") || value.starts_with("http%3A") ||
                        value.starts_with("https%3A");
    return value.size() >= min_secret_bytes && !is_url && (source.key.empty() || !value.contains(source.key));
}

bool is_selected_secret(const CredentialSource& source, const CredentialValues::value_type& item) {
    const auto kind = item.first.first;
    const auto& name = item.first.second;
    if (kind == CredentialKind::client_cert) return true;
    if (std::ranges::none_of(item.second, [&](const auto& value) { return may_be_secret(source, kind, value); }))
        return false;
    const auto traits = traits_of(kind, name);
    return has_entry(source.policy.credentials.include, kind, name) ||
           (traits.name_class == NameClass::secret && !traits.is_incidental);
}

bool has_secret_in_scope(const CredentialSource& source) {
    for (const auto& part : source.policy.scope) {
        if (part.kind != ScopePart::Kind::cookie) continue;
        for (const auto& [name, value] : http::read_cookies(source.head.fields)) {
            if (name == part.name && may_be_secret(source, CredentialKind::cookie, value)) return true;
        }
    }
    return false;
}

/// Appends the values of the preference `tx`, with which PostgREST rolls a request back, in a Prefer header.
void add_transaction_preferences(CredentialValues& out, std::string_view prefer) {
    http::for_each_element(prefer, [&](std::string_view preference) {
        auto value = base::take_until(preference, ';');
        if (!base::iequals(base::trim_ows(base::take_until(value, '=')), "tx")) return;
        out[{CredentialKind::header, "prefer"}].emplace_back(base::trim_ows(value));
    });
}

void add_supplement_cookies(CredentialValues& out, const CredentialFilter& filter, const http::Fields& fields) {
    constexpr auto kind = CredentialKind::cookie;
    for (const auto& [name, value] : http::read_cookies(fields)) {
        const auto use = use_of(filter, kind, name);
        const bool may_hide_cookie =
            use.in_operation_id && use.compared == Compared::never && may_contain_cookie(value);
        if (use.in_supplement && !is_nameless_token(name, value)) {
            out[{kind, std::string(name)}].emplace_back(value);
        } else if (use.in_supplement || may_hide_cookie) {
            out[{kind, std::string(combined_credentials)}].push_back(std::string(name).append("=").append(value));
        }
    }
}

}  // namespace

SupplementRule supplement_rule(const CredentialSource& source, CredentialSet set, const CredentialValues& selected) {
    // The other policies receive events or verify signatures, and their senders sign each attempt again.
    if (set != CredentialSet::recognized || !source.policy.credentials.shares_random_keys()) return {};
    // A policy ignores Authorization if something else identifies the caller, so an ignored token counts too.
    const auto token = source.head.fields.find("Authorization").value_or("");
    const bool has_secret =
        may_be_secret(source, CredentialKind::header, token) || has_secret_in_scope(source) ||
        std::ranges::any_of(selected, [&](const auto& item) { return is_selected_secret(source, item); });
    return {.compares_signatures = token.empty(), .compares_unknown = !has_secret};
}

CredentialValues read_supplement(const CredentialSource& source, const CredentialFilter& filter) {
    constexpr auto kind = CredentialKind::header;
    CredentialValues values;
    for (std::size_t count = 0, empty_count = 0; const auto field : source.head.fields) {
        if (base::iequals(field.name, "Cookie")) continue;
        bool is_skipped_by_selection = false;
        if (field.value.empty()) {
            // A service may take the mere presence of a header as the request for a preview.
            if (known_traits(filter, kind, field.name).role != HeaderRole::preview ||
                ++empty_count > max_classified_names)
                continue;
            is_skipped_by_selection =
                use_of(filter, kind, field.name).in_operation_id && source.head.fields.count(field.name) == 1;
        } else if (++count > max_classified_names) {
            break;  // The selection has all further headers.
        }
        if (!is_skipped_by_selection && !use_of(filter, kind, field.name).in_supplement) continue;
        if (base::iequals(field.name, "Prefer")) {
            add_transaction_preferences(values, field.value);
        } else {
            values[{kind, base::to_lower(field.name)}].emplace_back(field.value);
        }
    }
    if (filter.set != CredentialSet::tenant) add_supplement_cookies(values, filter, source.head.fields);
    return values;
}

CredentialValues compared_credentials(const CredentialSource& source, CredentialSet set) {
    auto filter = binding_filter(source.policy, set);
    auto values = read_credentials(source, filter);
    filter.supplement = supplement_rule(source, set, values);
    values.merge(read_supplement(source, filter));
    std::erase_if(values, [&](const auto& item) { return !is_compared(filter, item.first); });
    return values;
}

std::optional<std::string_view> why_ignore_has_no_effect(const Policy& policy, std::size_t index) {
    const auto& entry = policy.credentials.ignore[index];
    // This entry also stops the header from identifying a caller in the report of repeated writes.
    if (policy.mode == Mode::off && entry_matches(entry, CredentialKind::header, "Authorization")) return std::nullopt;
    const bool always_verified = std::ranges::any_of(
        policy.scope, [](const ScopePart& part) { return !part.optional && is_verified_part(part); });
    const auto set = always_verified ? CredentialSet::tenant : policy.credentials.largest_set;
    // In place of the wildcard, these words give sample names that are unknown, secret or tenant headers.
    const auto any_name = [&](const auto& predicate) {
        return std::ranges::any_of(std::array{"", "x", "key", "token", "tenant"}, [&](const char* word) {
            auto name = entry.name;
            if (const auto star = name.find('*'); star != std::string::npos) name.replace(star, 1, word);
            return predicate(name);
        });
    };
    const auto compared_by = [&](const Policy& variant, std::string_view name) {
        return use_of(binding_filter(variant, set), entry.kind, name).in_operation_id;
    };
    auto earlier = policy;
    earlier.credentials.ignore.resize(index);
    const auto supplemented_by = [&](const Policy& variant, std::string_view name) {
        return use_of(binding_filter(variant, set, SupplementRule()), entry.kind, name).in_supplement;
    };
    if (any_name([&](const auto& name) { return compared_by(earlier, name) && !compared_by(policy, name); }) ||
        any_name([&](const auto& name) { return supplemented_by(earlier, name) && !supplemented_by(policy, name); }))
        return std::nullopt;
    if (any_name([&](const auto& name) { return compared_by(policy, name); })) {
        const bool is_authorization =
            entry.kind == CredentialKind::header && base::iequals(entry.name, "Authorization");
        if (is_authorization && has_kind(policy.scope, ScopePart::Kind::caller))
            return "it is always compared if the scope has caller";
        return "credentials.include takes precedence";
    }
    earlier.credentials.ignore.clear();
    if (any_name([&](const auto& name) { return compared_by(earlier, name); })) return "an earlier entry covers it";
    // Such an entry only states what Oncegate already assumes, so it is no mistake.
    if (entry.kind != CredentialKind::query && traits_of(entry.kind, entry.name).name_class == NameClass::varying)
        return std::nullopt;
    return "this route does not compare it as a credential";
}

}  // namespace oncegate::core
