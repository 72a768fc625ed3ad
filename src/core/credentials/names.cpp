#include "core/credentials/names.hpp"

#include <algorithm>
#include <array>
#include <string>

#include "base/remembered.hpp"
#include "base/result.hpp"
#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "core/credentials/id_names.hpp"

namespace oncegate::core {

namespace {

// The lists in this file decide no ID, unlike those in id_names.hpp. The policy reference describes them all.

/// Cookies that vary and identify no caller. is_amplitude_cookie() has further names.
// clang-format off
constexpr NameList incidental_cookies(std::to_array<std::string_view>({
    // PostHog, Mixpanel, HubSpot and Klaviyo
    "*_posthog", "__ph_opt_in_out_*", "*_mixpanel", "__mp_opt_in_out_*", "__hstc", "__hssc", "__hssrc", "__hs_*",
    "hubspotutk", "__kla_id",
    // Adobe
    "AMCV_*", "AMCVS_*", "kndctr_*", "s_cc", "s_sq", "s_vi", "s_fid", "s_ecid", "mbox", "mboxEdgeCluster",
    // OneTrust, DataDome and Cloudflare
    "OptanonConsent", "OptanonAlertBoxClosed", "datadome", "cf_clearance", "cf_chl_*", "__cfruid", "__cfseq",
    "cf_ob_info", "cf_use_ob",
    // AppDynamics, Dynatrace and Akamai
    "ADRUM*", "dtCookie*", "dtPC*", "dtSa", "dtLatC", "rxVisitor*", "rxvt*", "bm_sz", "bm_mi"}));
// clang-format on
constexpr NameList signature_headers(std::to_array<std::string_view>({"*signature*", "*hmac*"}));
/// "*-uid" would also match the ID of a request.
constexpr NameList gateway_user_headers(std::to_array<std::string_view>(
    {"*member-id", "*memberid", "uid", "x-uid", "*user-uid", "*auth-uid", "*authentik-uid", "*forwarded-uid",
     "*user-uuid", "*user-name", "*-subject", "*-sub", "*actor-id", "*employee-id", "*consumer-custom-id"}));

// These lists apply only to a record with SupplementRule::has_added_names. The binding of another record was chosen
// without them, so they would refuse its owner or exempt its only secret. A later release needs a flag of its own.

constexpr NameList added_incidental_headers(std::to_array<std::string_view>({"x-azure-ja4-fingerprint",
                                                                             "x-nf-client-connection-ip"}));
/// Datadog, Snowplow, Braze and Segment. RudderStack's `rl_session` can also be the session of a Laravel application.
constexpr NameList added_incidental_cookies(std::to_array<std::string_view>(
    {"_dd_s_v2", "_sp_id.*", "_sp_ses.*", "ab.storage.sessionId.*", "analytics_session_id.last_access"}));
/// Laravel Precognition and Unpoly validate a form by sending it with these headers.
constexpr NameList added_preview_headers(std::to_array<std::string_view>({"precognition", "x-up-validate"}));
constexpr NameList added_certificate_headers(std::to_array<std::string_view>(
    {"*clientcert*", "*client-cert*", "*ssl-cert", "*client-dn", "*client-s-dn", "*subject-dn"}));

/// Further names that cannot be labels, in any location. They are compared without punctuation.
constexpr NameList secret_words(std::to_array<std::string_view>(
    {"*token", "*secret", "*password", "*passwd", "*passphrase", "*authorization", "*credential", "*credentials",
     "*jwt", "*session", "*sessionid", "*cookie", "*assertion", "*apikey", "*accesskey", "*secretkey", "*privatekey"}));

std::string fold_name(std::string_view name) {
    auto folded = base::to_lower(name);
    if (folded.contains('_')) std::ranges::replace(folded, '_', '-');
    return folded;
}

bool pattern_matches(std::string_view pattern, std::string_view name) {
    const bool any_start = base::consume(pattern, '*');
    if (!pattern.ends_with('*')) return any_start ? name.ends_with(pattern) : name == pattern;
    pattern.remove_suffix(1);
    return any_start ? name.contains(pattern) : name.starts_with(pattern);
}

NameClass classify_header(std::string_view folded) {
    if (varying_headers.matches(folded)) return NameClass::varying;
    if (secret_headers.matches(folded)) return NameClass::secret;
    return identifier_headers.matches(folded) ? NameClass::identifier : NameClass::unknown;
}

/// The prefix is followed by the start of a hexadecimal API key, which excludes a name such as "amp_session".
bool is_amplitude_cookie(std::string_view name) {
    constexpr std::size_t min_digits = 6;
    return std::ranges::any_of(std::array<std::string_view, 3>{"AMP_", "AMP_MKTG_", "amp_"}, [&](auto prefix) {
        return name.starts_with(prefix) && name.size() >= prefix.size() + min_digits &&
               name.substr(prefix.size(), min_digits).find_first_not_of("0123456789abcdef") == name.npos;
    });
}

HeaderRole find_header_role(std::string_view folded) {
    if (folded == "last-event-id") return HeaderRole::stream_position;
    if (preview_headers.matches(folded)) return HeaderRole::preview;
    if (gateway_user_headers.matches(folded)) return HeaderRole::gateway_user;
    return signature_headers.matches(folded) ? HeaderRole::signature : HeaderRole::none;
}

NameTraits find_header_traits(std::string_view name) {
    const auto folded = fold_name(name);
    NameTraits traits{classify_header(folded), find_header_role(folded), incidental_headers.matches(folded),
                      tenant_headers.matches(folded)};
    traits.is_stable_tenant = traits.is_tenant && traits.name_class != NameClass::secret && !traits.is_incidental &&
                              !proof_headers.matches(folded) && !preview_headers.matches(folded);
    if (traits.role != HeaderRole::none || traits.is_incidental) return traits;
    traits.is_incidental = added_incidental_headers.matches(folded);
    if (added_preview_headers.matches(folded)) traits.role = HeaderRole::preview;
    if (added_certificate_headers.matches(folded)) traits.role = HeaderRole::certificate;
    traits.is_added = traits.role != HeaderRole::none || traits.is_incidental;
    return traits;
}

NameClass classify_cookie(std::string_view name) {
    if (varying_cookies.matches(name)) return NameClass::varying;
    const auto folded = fold_name(name);
    if (secret_cookies.matches(folded)) return NameClass::secret;
    return identifier_cookies.matches(folded) ? NameClass::identifier : NameClass::unknown;
}

NameTraits find_cookie_traits(std::string_view name) {
    NameTraits traits{classify_cookie(name)};
    traits.is_added = added_incidental_cookies.matches(name);
    traits.is_incidental = traits.is_added || incidental_cookies.matches(name) || is_amplitude_cookie(name);
    return traits;
}

NameClass classify_parameter(std::string_view name) {
    const auto folded = fold_name(name);
    if (secret_parameters.matches(folded)) return NameClass::secret;
    return signing_parameters.matches(folded) || classify_header(folded) > NameClass::unknown ? NameClass::unknown
                                                                                              : NameClass::varying;
}

}  // namespace

NameTraits traits_of(CredentialKind kind, std::string_view name) {
    switch (kind) {
        case CredentialKind::header: return base::remembered<find_header_traits>(name);
        case CredentialKind::cookie: return base::remembered<find_cookie_traits>(name);
        case CredentialKind::query: return {classify_parameter(name)};
        case CredentialKind::client_cert: return {NameClass::secret};
    }
    base::fatal_error("invalid enumerator");
}

bool entry_matches(const CredentialPart& entry, CredentialKind kind, std::string_view name) {
    if (entry.kind != kind) return false;
    return kind == CredentialKind::cookie ? pattern_matches(entry.name, name)
                                          : pattern_matches(fold_name(entry.name), fold_name(name));
}

bool has_entry(const std::vector<CredentialPart>& entries, CredentialKind kind, std::string_view name) {
    return std::ranges::any_of(entries, [&](const CredentialPart& entry) { return entry_matches(entry, kind, name); });
}

bool is_key_location(const KeyRule& rule, KeyLocation::Kind kind, std::string_view name) {
    for (const auto& locations : rule.from) {
        for (const auto& location : locations) {
            if (location.kind == kind && base::iequals(location.name, name)) return true;
        }
    }
    return false;
}

bool may_hold_secret(const Policy& policy, const KeyLocation& location) {
    if (is_key_location(policy.key, location.kind, location.name) && !base::iequals(location.name, "Authorization"))
        return false;
    const bool is_header = location.kind == KeyLocation::Kind::header;
    const auto kind = is_header ? CredentialKind::header : CredentialKind::query;
    const std::string_view path = location.name;
    const auto name = location.kind == KeyLocation::Kind::json ? path.substr(path.rfind('/') + 1) : path;
    if (has_entry(policy.credentials.include, kind, name)) return true;
    const auto letters = base::letters_of(name);
    if (letters.ends_with("idempotencykey")) return false;
    return secret_words.matches(letters) || traits_of(kind, name).name_class == NameClass::secret;
}

}  // namespace oncegate::core
