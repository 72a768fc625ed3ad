#pragma once
// The table of the settings on which record IDs depend. It defines their names, their encoding and their comparison.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::routing {

/// The settings on which the record IDs of a route depend. Each value is a canonical text, which is stored and must
/// never be reworded. Each value needs a row in `identity_settings`, which states what its absence means.
struct KeyDerivation {
    using Value = std::optional<std::string>;

    std::vector<std::string> sources;  ///< The alternatives of `key.from`.
    Value scope;                       ///< For example, "[route, caller]".
    Value ignore_uuid_case;
    Value route_id;          ///< Present if the scope has `route`, or the route stores requests.
    Value key_syntax;        ///< Present if a key source is a CloudEvents header.
    Value random_key_scope;  ///< Present if the scope has `caller`.
    Value jwt_header;        ///< Present if the route verifies tokens.
    Value auth_sources;      ///< Present if auth_sources() of the scope is not empty.
    Value trusted_proxies;   ///< Present if the scope has `client_ip`.
    Value proxy_protocol;    ///< Present if the scope has `client_ip`.
    Value signed_payload;    ///< The hash of the payload template. Present if the signed content is a key source.
    Value order;             ///< The fields of `order`, if it is set. They decide which events are compared.
};

/// A property in which a route can differ from the route that wrote a record.
enum class IdentitySetting : std::uint8_t {
    stored_format,
    match,
    route_id,
    jwt_header,
    auth_sources,
    ignore_uuid_case,
    key_syntax,
    scope,
    proxy_protocol,
    trusted_proxies,
    signed_payload,
    random_key_scope,
    order,
    key_sources,
};

/// The meaning of an absent value in KeyDerivation. There is no default, so each row must state one.
struct Absence {
    constexpr explicit Absence(std::optional<std::string_view> implied) : value(implied) {}

    std::optional<std::string_view> value;
};

/// An absent value is compared as `value`. A new option needs this form, with the value that describes the behavior of
/// earlier releases, because the routes that they stored lack the option.
constexpr Absence absent_means(std::string_view value) { return Absence(value); }

/// The route does not depend on the setting, so it is compared only if both routes have a value. This is safe only if
/// the start or end of its use changes either no record ID, or also another setting such as `scope` or `key.from`.
inline constexpr Absence absent_means_unused{std::nullopt};

struct IdentitySettingRow {
    IdentitySetting setting;
    /// The name in stored routes and acknowledgment codes. Never change it: the setting would become unknown in
    /// existing routes, and its stored value would no longer be compared.
    std::string_view stored_name;
    /// Null if the setting is not a single value. Such a setting takes only its names from this table.
    KeyDerivation::Value KeyDerivation::* member;
    Absence absence;
    std::string_view display_name = stored_name;  ///< Completes the phrase "a different ..." in messages.
};

/// Has one row for each IdentitySetting, in the same order.
inline constexpr IdentitySettingRow identity_settings[] = {
    {IdentitySetting::stored_format, "settings format", nullptr, absent_means_unused},
    {IdentitySetting::match, "match", nullptr, absent_means_unused},
    {IdentitySetting::route_id, "id", &KeyDerivation::route_id, absent_means_unused},
    {IdentitySetting::jwt_header, "jwt.header", &KeyDerivation::jwt_header, absent_means_unused},
    {IdentitySetting::auth_sources, "authorize.forward", &KeyDerivation::auth_sources, absent_means("headers")},
    {IdentitySetting::ignore_uuid_case, "key.ignore_uuid_case", &KeyDerivation::ignore_uuid_case,
     absent_means("false")},
    {IdentitySetting::key_syntax, "key.syntax", &KeyDerivation::key_syntax, absent_means_unused},
    {IdentitySetting::scope, "scope", &KeyDerivation::scope, absent_means_unused},
    {IdentitySetting::proxy_protocol, "server.listeners[].proxy_protocol", &KeyDerivation::proxy_protocol,
     absent_means_unused},
    {IdentitySetting::trusted_proxies, "server.trusted_proxies", &KeyDerivation::trusted_proxies, absent_means_unused},
    {IdentitySetting::signed_payload, "signature", &KeyDerivation::signed_payload, absent_means_unused},
    {IdentitySetting::random_key_scope, "the scope of random keys", &KeyDerivation::random_key_scope,
     absent_means_unused, "scope for random keys"},
    {IdentitySetting::order, "order", &KeyDerivation::order, absent_means_unused},
    {IdentitySetting::key_sources, "key.from", nullptr, absent_means_unused},
};

/// Returns the row of `setting`.
constexpr const IdentitySettingRow& identity_setting_row(IdentitySetting setting) {
    return identity_settings[static_cast<std::size_t>(setting)];
}

static_assert(std::ranges::all_of(identity_settings,
                                  [](const auto& row) {
                                      return identity_setting_row(row.setting).setting == row.setting;
                                  }),
              "each IdentitySetting needs a row, in the order of the enumeration");
static_assert(std::rbegin(identity_settings)->setting == IdentitySetting::key_sources,
              "routing/identity_change expects key.from to be the last change");

}  // namespace oncegate::routing
