#include "core/credentials/identity_lookup.hpp"

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "core/credentials/names.hpp"
#include "core/credentials/verified_caller.hpp"
#include "http/content_coding.hpp"

namespace oncegate::core {

namespace {

/// Returns true for zero, a negative integer and the nil UUID. `id` must not be empty.
bool is_placeholder_id(std::string_view id) {
    if (id.find_first_not_of("0+-") == id.npos) return true;
    return base::consume(id, '-') && std::ranges::all_of(id, base::is_digit);
}

}  // namespace

LookupResult classify_failed_lookup(std::optional<int> status) {
    if (!status || *status == 429 || *status >= 500) return LookupResult::unavailable;
    return *status == 401 ? LookupResult::unauthorized : LookupResult::unusable;
}

bool waits_for_restart(const Policy& policy, const Record* record) {
    if (policy.delivery == Delivery::async) return false;
    return record == nullptr || (record->state == State::tombstone && policy.after_ttl == AfterTtl::execute);
}

bool is_sent_in_lookup(const Policy& policy, std::string_view name) {
    constexpr auto kept = std::to_array<std::string_view>({"Authorization", "Host", "Via", "Forwarded",
                                                           "X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Port",
                                                           "X-Real-IP", "traceparent", "tracestate"});
    if (std::ranges::any_of(kept, [&](std::string_view each) { return base::iequals(each, name); })) return true;
    // A varying name such as X-Account-Request-Id selects no tenant, and would defeat the cache.
    const auto traits = traits_of(CredentialKind::header, name);
    return traits.is_tenant && traits.name_class != NameClass::varying && !traits.is_incidental &&
           !is_key_location(policy.key, KeyLocation::Kind::header, name);
}

Result<std::string_view, Error> identifier_at(const base::JsonDocument& document, std::string_view pointer) {
    using Kind = base::JsonDocument::Kind;
    const auto node = base::json_find(document, pointer);
    if (!node) return Error{"is missing"};
    const auto kind = document.kind(*node);
    if (kind != Kind::string && kind != Kind::number) return Error{"is not a string or an integer"};
    const auto text = document.text(*node);
    if (kind == Kind::number && text.find_first_of(".eE") != text.npos) return Error{"is not a string or an integer"};
    if (text.empty()) return Error{"is empty"};
    return text;
}

Result<base::Digest, Error> read_user(const IdentityLookup& rule, const http::RequestHead& lookup,
                                      const http::Fields& fields, std::string_view body) {
    // Some services compress their responses whatever Accept-Encoding says.
    std::string buffer;
    const auto content = http::readable_content(fields, body, buffer);
    const auto document = content ? base::JsonDocument::read(*content) : std::nullopt;
    if (!document) return Error{"its body is not valid JSON, or repeats the name of a member"};
    base::Sha256 hash;
    // Each host of a service can number its users from 1, and the route's fingerprint may omit the host.
    hash.update_prefixed(canonical_host(lookup));
    for (const auto& pointer : rule.id) {
        const auto value = identifier_at(*document, pointer);
        if (!value) return Error{fmt::format("json:{} {}", pointer, value.error().message)};
        if (is_placeholder_id(*value))
            return Error{
                fmt::format("json:{} is zero or negative, and machine tokens often share such an ID", pointer)};
        hash.update_prefixed(*value);
    }
    return hash.finish();
}

CallerDigest user_digest(const CallerDigest& setting, std::string_view key, const base::Digest& user) {
    // After a change of this input, a retry with a new token would receive 409 instead of its replay.
    base::Sha256 hash;
    hash.update_prefixed("oncegate user 1");
    hash.update({reinterpret_cast<const char*>(setting.data()), setting.size()});
    hash.update_prefixed(key);
    hash.update(user);
    return shortened(hash.finish());
}

}  // namespace oncegate::core
