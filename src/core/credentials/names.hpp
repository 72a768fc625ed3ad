#pragma once
// Says what the name of a header, cookie or query parameter suggests. core/credentials/name_use decides what follows.

#include <cstdint>
#include <string_view>

#include "core/policy/policy.hpp"

namespace oncegate::core {

enum class NameClass : std::uint8_t {
    varying,  ///< Known to change between retries, and identifies no caller.
    unknown,
    identifier,  ///< Names a caller, but other callers may know the value.
    secret,      ///< A password, token or session.
};

/// A reason to compare a header whose NameClass does not call for it.
enum class HeaderRole : std::uint8_t {
    none,
    preview,          ///< Asks for the response without the effect. In Prefer, only the preference `tx` does.
    stream_position,  ///< Last-Event-ID.
    gateway_user,     ///< Names the user for whom a gateway acts.
    certificate,      ///< Describes the client certificate that a load balancer has verified.
    signature,
};

struct NameTraits {
    /// A query parameter is `varying` unless its name suggests a credential, because the fingerprint has the query.
    NameClass name_class = NameClass::unknown;
    HeaderRole role = HeaderRole::none;
    /// Like NameClass::varying, for a name that became known after `name_class` was fixed. An example is Cf-IPCity.
    bool is_incidental = false;
    bool is_tenant = false;  ///< A header that may select the account for which a caller acts.
    /// A tenant header that keeps its value when a token is refreshed: X-Account-Id, but not X-Account-Token.
    bool is_stable_tenant = false;
    bool is_added = false;  ///< Version 1.5.0 did not know `role` or `is_incidental`.
};

NameTraits traits_of(CredentialKind kind, std::string_view name);

/// Returns true if a header with `role` selects another response for the same caller.
constexpr bool affects_response(HeaderRole role) {
    return role == HeaderRole::preview || role == HeaderRole::stream_position;
}

/// Returns true if `entry` of `credentials.include` or `credentials.ignore` matches the name. Except in cookie names,
/// case is ignored and "_" equals "-", because many servers do not distinguish them.
bool entry_matches(const CredentialPart& entry, CredentialKind kind, std::string_view name);
/// The same for any of `entries`.
bool has_entry(const std::vector<CredentialPart>& entries, CredentialKind kind, std::string_view name);

/// Returns true if `rule` reads the idempotency key from this location.
bool is_key_location(const KeyRule& rule, KeyLocation::Kind kind, std::string_view name);

/// Returns true if the name of `location` suggests a password, token or session, or `credentials.include` lists it.
/// Such a value must not be stored as a label. `credentials.ignore` makes no exception.
bool may_hold_secret(const Policy& policy, const KeyLocation& location);

}  // namespace oncegate::core
