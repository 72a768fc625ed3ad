#include "core/credentials/selection.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "http/cookie.hpp"
#include "http/form/form.hpp"
#include "http/routing/client_address.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

bool is_caller_part(const ScopePart& part) { return part.kind == ScopePart::Kind::caller; }

/// Returns true if values of `kind` whose names cannot be read must be compared.
bool compares_unnamed(const CredentialFilter& filter, CredentialKind kind) {
    const auto& rule = filter.policy.credentials;
    if (std::ranges::contains(rule.include, kind, &CredentialPart::kind)) return true;
    const auto matches_all = [&](const CredentialPart& entry) { return entry.kind == kind && entry.name == "*"; };
    return filter.set != CredentialSet::tenant && std::ranges::none_of(rule.ignore, matches_all);
}

/// A signature in Authorization is new for each attempt. If the key is random, the access key ID suffices.
bool compares_only_access_key(const CredentialSource& source, CredentialSet set, const http::FieldView& field) {
    return source.policy.credentials.trusts_access_key_id && set != CredentialSet::all &&
           base::iequals(field.name, "Authorization") && field.value.starts_with("AWS4-") &&
           has_random_part(source.key);
}

void add_combined(CredentialValues& out, CredentialKind kind, std::string combined) {
    if (!combined.empty()) out[{kind, std::string(combined_credentials)}].push_back(std::move(combined));
}

void add_header_values(CredentialValues& out, const CredentialFilter& filter, const CredentialSource& source) {
    constexpr auto kind = CredentialKind::header;
    std::string combined;
    for (std::size_t count = 0; const auto field : source.head.fields) {
        if (field.value.empty() || base::iequals(field.name, "Cookie")) continue;
        if (++count > max_classified_names) {
            combined.append(base::to_lower(field.name)).append(":").append(field.value).append("\n");
        } else if (use_of(filter, kind, field.name).in_operation_id) {
            out[{kind, base::to_lower(field.name)}].push_back(compares_only_access_key(source, filter.set, field)
                                                                  ? claimed_caller(field.value)
                                                                  : std::string(field.value));
        }
    }
    add_combined(out, kind, std::move(combined));
}

void add_cookie_values(CredentialValues& out, const CredentialFilter& filter, const http::Fields& fields) {
    constexpr auto kind = CredentialKind::cookie;
    for (const auto& [name, value] : http::read_cookies(fields)) {
        const bool is_compared = use_of(filter, kind, name).in_operation_id;
        if (is_compared && !is_nameless_token(name, value)) {
            out[{kind, std::string(name)}].emplace_back(value);
        } else if (is_compared || (may_contain_cookie(value) && compares_unnamed(filter, kind))) {
            out[{kind, std::string(combined_credentials)}].push_back(std::string(name).append("=").append(value));
        }
    }
}

/// Adds the hosts in Forwarded to those in X-Forwarded-Host, because an upstream may select the tenant by either.
void add_forwarded_hosts(CredentialValues& out, const CredentialFilter& filter, const http::Fields& fields) {
    const auto elements = http::parse_forwarded(fields);
    if (!elements || elements->empty() || !use_of(filter, CredentialKind::header, "X-Forwarded-Host").in_operation_id)
        return;
    for (const auto& element : *elements) {
        if (!element.host.empty()) out[{CredentialKind::header, "x-forwarded-host"}].push_back(element.host);
    }
}

void add_query_values(CredentialValues& out, const CredentialFilter& filter, std::string_view target) {
    constexpr auto kind = CredentialKind::query;
    auto query = http::split_target(target).query;
    if (!base::consume(query, '?')) return;
    http::UrlencodedReader pairs(query);
    std::size_t count = 0;
    for (http::UrlencodedPair pair; pairs.next(pair) && ++count <= max_classified_names;) {
        auto name = http::decode_urlencoded(pair.name, pair.name.size());
        if (use_of(filter, kind, name).in_operation_id)
            out[{kind, std::move(name)}].push_back(http::decode_urlencoded(pair.value, pair.value.size()));
    }
    // The parameters that were not read may include a credential.
    if ((count > max_classified_names || pairs.too_many()) && compares_unnamed(filter, kind))
        add_combined(out, kind, std::string(query));
}

}  // namespace

CredentialSet credential_set(const Policy& policy, const std::vector<ScopeValue>& scope, KeyClass key_class) {
    if (has_verified_identity(policy, scope)) return CredentialSet::tenant;
    return std::min(policy.credentials.largest_set,
                    is_random(key_class) ? CredentialSet::recognized : CredentialSet::all);
}

std::optional<std::vector<ScopeValue>> shared_scope(const Policy& policy, const std::vector<ScopeValue>& scope) {
    const auto index =
        static_cast<std::size_t>(std::ranges::find_if(policy.scope, is_caller_part) - policy.scope.begin());
    if (index == scope.size() || !scope[index].value || !policy.credentials.shares_random_keys() ||
        has_verified_identity(policy, scope))
        return std::nullopt;
    return without_caller(policy, scope);
}

std::vector<RecordId> possible_record_ids(const Policy& policy, const std::vector<ScopeValue>& scope,
                                          std::string_view key) {
    std::vector<RecordId> ids{make_record_id(scope, key)};
    const auto shared = has_random_part(key) ? shared_scope(policy, scope) : std::nullopt;
    if (shared) ids.push_back(make_record_id(*shared, key));
    return ids;
}

bool is_nameless_token(std::string_view name, std::string_view value) {
    return name.size() >= 16 && value.find_first_not_of('=') == value.npos;
}

bool may_contain_cookie(std::string_view value) {
    return value.contains("=") && value.find('=', value.find_first_of(", \t")) != value.npos;
}

CredentialValues read_credentials(const CredentialSource& source, const CredentialFilter& filter) {
    CredentialValues values;
    add_header_values(values, filter, source);
    add_forwarded_hosts(values, filter, source.head.fields);
    add_cookie_values(values, filter, source.head.fields);
    add_query_values(values, filter, source.head.target);
    if (!source.client_cert.empty() && use_of(filter, CredentialKind::client_cert, "").in_operation_id)
        values[{CredentialKind::client_cert, ""}].emplace_back(source.client_cert);
    return values;
}

bool omits_signature(const CredentialSource& source, CredentialSet set) {
    const auto& fields = source.head.fields;
    return std::any_of(fields.begin(), fields.end(),
                       [&](const http::FieldView& field) { return compares_only_access_key(source, set, field); });
}

}  // namespace oncegate::core
