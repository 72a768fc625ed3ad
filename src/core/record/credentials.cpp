#include "core/record/credentials.hpp"

#include <openssl/crypto.h>

#include <algorithm>
#include <array>
#include <span>
#include <tuple>

#include "base/text/ascii.hpp"
#include "http/cookie.hpp"
#include "http/form/urlencoded.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

using CredentialKind = CredentialPart::Kind;

/// The name of the credential that holds a query with too many parameters to read.
constexpr const char* whole_query = "*";

// The policy reference documents these lists. A change to them rejects the retries of earlier requests that carried an
// affected value.
constexpr auto secret_headers = std::to_array<std::string_view>(
    {"*Authorization", "*Authentication", "*Auth", "*Key", "*Token", "*Secret", "*Password", "*JWT", "*Session",
     "*Session-Id", "*SessionId", "*Identity", "*Principal", "*Assertion", "*Oidc-Data", "*Userinfo", "*Client-Cert"});
/// Headers that name a caller. They are bound like secrets, but may be stored as labels.
constexpr auto identifier_headers =
    std::to_array<std::string_view>({"*-User", "*User-Id", "*UserId", "*Username", "*-Email", "*Client-Id",
                                     "*Consumer-Id", "*Principal-Id", "*Principal-Name", "*Key-Id"});
/// Headers that match `secret_headers` but do not identify a caller and can change between retries.
constexpr auto volatile_headers =
    std::to_array<std::string_view>({"*Idempotency-Key", "*CSRF-Token", "*CSRFToken", "*XSRF-Token", "*Captcha-Token"});
constexpr auto credential_parameters =
    std::to_array<std::string_view>({"key", "*api_key", "*apikey", "access_key", "subscription_key", "token",
                                     "access_token", "api_token", "auth_token", "private_token", "client_secret"});
/// Further names that cannot be labels, in any location. They are compared without punctuation.
constexpr auto secret_words = std::to_array<std::string_view>(
    {"*token", "*secret", "*password", "*passwd", "*passphrase", "*authorization", "*credential", "*credentials",
     "*jwt", "*session", "*sessionid", "*cookie", "*assertion", "*apikey", "*accesskey", "*secretkey", "*privatekey"});
/// Cookies of load balancers, bot filters, analytics and CSRF protection. All other cookies count as credentials.
constexpr auto volatile_cookies = std::to_array<std::string_view>(
    {"AWSALB*",      "AWSELB",        "AWSELBCORS", "GCLB",    "ARRAffinity*", "ApplicationGatewayAffinity*",
     "BIGipServer*", "INGRESSCOOKIE", "SERVERID",   "__cf_bm", "__cflb",       "_cfuvid",
     "_abck",        "ak_bmsc",       "bm_sv",      "_ga",     "_ga_*",        "_gid",
     "_gat",         "_gat_*",        "_gcl_*",     "__utm*",  "_fbp",         "_fbc",
     "_hj*",         "_clck",         "_clsk",      "_uetsid", "_uetvid",      "_pk_*",
     "_dd_s",        "XSRF-TOKEN"});
constexpr auto session_cookie_words = std::to_array<std::string_view>({"sess", "sid", "auth", "token", "jwt"});
/// These cookies identify a caller but may hold only a name that others can guess.
constexpr auto account_cookie_words =
    std::to_array<std::string_view>({"login", "user", "identity", "remember", "account", "aspnet"});

/// Compares a name with a pattern that may start or end with `*`. Except in cookie names, case is ignored and "_"
/// equals "-", because many servers do not distinguish them.
bool name_matches(CredentialKind kind, std::string_view pattern, std::string_view name) {
    if (base::consume(pattern, '*')) {
        name.remove_prefix(name.size() - std::min(name.size(), pattern.size()));
    } else if (pattern.ends_with('*')) {
        pattern.remove_suffix(1);
        name = name.substr(0, pattern.size());
    }
    if (kind == CredentialKind::cookie) return name == pattern;
    const auto fold = [](char c) { return c == '_' ? '-' : base::lower(c); };
    return std::ranges::equal(name, pattern, {}, fold, fold);
}

bool matches_any_name(CredentialKind kind, std::span<const std::string_view> patterns, std::string_view name) {
    return std::ranges::any_of(patterns, [&](std::string_view pattern) { return name_matches(kind, pattern, name); });
}

/// Applies `credentials.include` and `credentials.ignore`. Returns `by_default` if neither lists the name.
bool is_credential(const CredentialRule& rule, CredentialKind kind, std::string_view name, bool by_default) {
    const auto matches = [&](const CredentialPart& part) {
        return part.kind == kind && name_matches(kind, part.name, name);
    };
    return std::ranges::any_of(rule.include, matches) || (by_default && std::ranges::none_of(rule.ignore, matches));
}

/// The idempotency key is never a credential, because a retry may spell or locate the same key differently.
bool is_key_location(const KeyRule& rule, KeyLocation::Kind kind, std::string_view name) {
    for (const auto& locations : rule.from) {
        for (const auto& location : locations) {
            if (location.kind == kind && base::iequals(location.name, name)) return true;
        }
    }
    return false;
}

bool name_contains_any(std::string_view name, std::span<const std::string_view> words) {
    const auto lower_name = base::to_lower(name);
    return std::ranges::any_of(words,
                               [&](std::string_view word) { return lower_name.find(word) != std::string::npos; });
}

/// The kinds of identity in the scope of one request. An optional part counts only if the request has a value for it.
struct ScopeIdentity {
    bool verified = false;
    bool claimed = false;  ///< the `caller` part
    bool session = false;  ///< a session cookie
};

ScopeIdentity scope_identity(const std::vector<ScopePart>& parts, const std::vector<ScopeValue>& scope) {
    ScopeIdentity identity;
    for (std::size_t i = 0; i < parts.size(); ++i) {
        if (!scope[i].value) continue;
        const auto& part = parts[i];
        // All users of an application share the issuer and the audience.
        identity.verified |= part.kind == ScopePart::Kind::jwt && part.name != "iss" && part.name != "aud";
        identity.verified |= part.kind == ScopePart::Kind::auth || part.kind == ScopePart::Kind::client_cert;
        identity.claimed |= part.kind == ScopePart::Kind::caller;
        identity.session |= part.kind == ScopePart::Kind::cookie && name_contains_any(part.name, session_cookie_words);
    }
    return identity;
}

void add_header_credentials(std::vector<Credential>& out, const Policy& policy, const ScopeIdentity& identity,
                            const http::Fields& fields) {
    constexpr auto kind = CredentialKind::header;
    for (const auto [name, value] : fields) {
        if (value.empty()) continue;
        // No setting can exempt this header, because a forged token would then grant a replay.
        const bool proves_caller = identity.claimed && base::iequals(name, "Authorization");
        if (!proves_caller && is_key_location(policy.key, KeyLocation::Kind::header, name)) continue;
        const bool by_default =
            (matches_any_name(kind, secret_headers, name) || matches_any_name(kind, identifier_headers, name)) &&
            !matches_any_name(kind, volatile_headers, name);
        if (proves_caller || is_credential(policy.credentials, kind, name, by_default))
            out.push_back({kind, base::to_lower(name), std::string(value)});
    }
}

void add_cookie_credentials(std::vector<Credential>& out, const Policy& policy, const ScopeIdentity& identity,
                            const http::Fields& fields) {
    constexpr auto kind = CredentialKind::cookie;
    for (const auto& [name, value] : http::read_cookies(fields)) {
        // Some servers also split cookies at commas or spaces, and find a session in "_ga=1, session=a".
        const bool may_contain_cookie = value.find('=', value.find_first_of(", \t")) != std::string_view::npos;
        const bool exempt = matches_any_name(kind, volatile_cookies, name) ||
                            (identity.session && !name_contains_any(name, session_cookie_words) &&
                             !name_contains_any(name, account_cookie_words));
        if (is_credential(policy.credentials, kind, name, may_contain_cookie || !exempt))
            out.push_back({kind, std::string(name), std::string(value)});
    }
}

void add_query_credentials(std::vector<Credential>& out, const Policy& policy, std::string_view target) {
    constexpr auto kind = CredentialKind::query;
    auto query = http::split_target(target).query;
    if (!base::consume(query, '?')) return;
    http::UrlencodedReader pairs(query);
    for (http::UrlencodedPair pair; pairs.next(pair);) {
        auto name = http::decode_urlencoded(pair.name, pair.name.size());
        if (is_key_location(policy.key, KeyLocation::Kind::query, name)) continue;
        if (is_credential(policy.credentials, kind, name, matches_any_name(kind, credential_parameters, name)))
            out.push_back({kind, std::move(name), http::decode_urlencoded(pair.value, pair.value.size())});
    }
    // The parameters that were not read may include a credential.
    if (pairs.too_many()) out.push_back({kind, whole_query, std::string(query)});
}

}  // namespace

bool may_hold_secret(const Policy& policy, const KeyLocation& location) {
    if (is_key_location(policy.key, location.kind, location.name) && !base::iequals(location.name, "Authorization"))
        return false;
    const bool is_header = location.kind == KeyLocation::Kind::header;
    const auto kind = is_header ? CredentialKind::header : CredentialKind::query;
    const std::string_view path = location.name;
    const auto name = location.kind == KeyLocation::Kind::json ? path.substr(path.rfind('/') + 1) : path;
    if (is_credential(policy.credentials, kind, name, false)) return true;
    auto letters = base::to_lower(name);
    std::erase_if(letters, [](char c) { return !base::is_alpha(c); });
    if (letters.ends_with("idempotencykey")) return false;
    return matches_any_name(kind, secret_words, letters) ||
           (is_header ? matches_any_name(kind, secret_headers, name)
                      : matches_any_name(kind, credential_parameters, name));
}

std::optional<std::vector<Credential>> read_credentials(const Policy& policy, const std::vector<ScopeValue>& scope,
                                                        const ScopeSource& source) {
    const auto identity = scope_identity(policy.scope, scope);
    const bool only_included = identity.verified && !identity.claimed;
    if (only_included && policy.credentials.include.empty()) return std::nullopt;
    std::vector<Credential> credentials;
    add_header_credentials(credentials, policy, identity, source.head.fields);
    add_cookie_credentials(credentials, policy, identity, source.head.fields);
    add_query_credentials(credentials, policy, source.head.target);
    if (source.client_cert && is_credential(policy.credentials, CredentialKind::client_cert, "", true))
        credentials.push_back({CredentialKind::client_cert, "", std::string(*source.client_cert)});
    if (only_included) {
        std::erase_if(credentials, [&](const Credential& item) {
            return item.name != whole_query && !is_credential(policy.credentials, item.kind, item.name, false);
        });
    }
    // Values with the same name keep their order, because the order decides which one the upstream uses.
    std::ranges::stable_sort(credentials, {}, [](const Credential& item) { return std::tie(item.kind, item.name); });
    return credentials;
}

base::Digest credential_digest(const std::vector<Credential>& credentials, std::string_view key) {
    if (credentials.empty()) return {};
    base::Sha256 hash;
    hash.update_prefixed(key);
    for (const auto& credential : credentials) {
        hash.update_byte(static_cast<char>(credential.kind));
        hash.update_prefixed(credential.name);
        hash.update_prefixed(credential.value);
    }
    return hash.finish();
}

bool credentials_match(const Record& record, const std::optional<base::Digest>& presented) {
    const auto& bound = record.fingerprint.credentials;
    return !bound || (presented && CRYPTO_memcmp(bound->data(), presented->data(), bound->size()) == 0);
}

}  // namespace oncegate::core
