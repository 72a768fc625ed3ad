#include "core/credentials/names.hpp"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <string>

#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "core/credentials/name_list.hpp"

namespace oncegate::core {

namespace {

// The policy reference describes these lists. A pattern may start and end with `*`.

/// An omission from this list causes a 409, but a pattern that matches an identity leaks a response. A pattern such as
/// "*-date" also matches the bare word.
// clang-format off
constexpr NameList varying_headers(std::to_array<std::string_view>({
    // Framing and connections
    "host", "content-length", "content-type", "content-encoding", "transfer-encoding", "connection", "keep-alive",
    "proxy-connection", "te", "trailer", "expect", "upgrade", "http2-settings", "content-md5", "content-digest",
    "repr-digest", "digest", "grpc-encoding", "priority", "early-data", "alt-used", "max-forwards",
    // Negotiation, preconditions and the state of a browser
    "accept", "accept-encoding", "accept-language", "accept-charset", "grpc-accept-encoding", "*user-agent", "prefer",
    "cache-control", "pragma", "if-match", "if-none-match", "if-modified-since", "if-unmodified-since", "if-range",
    "range", "origin", "referer", "dnt", "sec-gpc", "save-data", "upgrade-insecure-requests", "sec-fetch-*",
    "sec-ch-*", "rtt", "downlink", "ect", "*csrf-token", "*csrftoken", "*xsrf-token", "*captcha-token", "*-nonce",
    // Tracing
    "traceparent", "tracestate", "baggage", "b3", "*-traceid", "*-spanid", "x-b3-parentspanid", "x-b3-sampled",
    "x-b3-flags", "*-trace", "*-trace-id", "*-traceparent", "*-trace-context", "*-span-id", "*-span-context",
    "x-datadog-parent-id", "x-datadog-sampling-priority", "x-datadog-tags", "x-datadog-origin", "newrelic", "sw8",
    "x-dynatrace", "grpc-trace-bin", "grpc-tags-bin", "*-request-id", "*-requestid", "*-req-id", "ms-cv",
    "*-correlation-id", "*-correlationid", "*-invocation-id", "*-telemetry", "*idempotency-key", "x-goog-api-client",
    "x-instana-t", "x-instana-s", "x-newrelic-transaction", "postman-token",
    // Dates, deadlines and retry counts
    "*-date", "*-time", "*-timestamp", "*-first-sent", "*-request-start", "*-queue-start", "*-timeout",
    "*-timeout-ms", "*-deadline", "*-retry", "*-retry-count", "*-retry-num", "*-retry-reason", "*-retries", "*-attempt",
    "*-attempts", "*-attempt-count", "*-attempt-number", "amz-sdk-request",
    // CDNs and gateways
    "via", "cdn-loop", "forwarded", "x-forwarded-for", "x-forwarded-proto", "x-forwarded-port", "x-forwarded-scheme",
    "x-forwarded-server", "x-forwarded-ssl", "x-original-forwarded-for", "x-real-ip", "*-client-ip", "*-connecting-ip",
    "x-unique-id", "x-varnish", "x-timer", "fastly-ff", "cf-ray", "cf-ipcountry", "cf-visitor", "x-amz-cf-id",
    "cloudfront-viewer-address", "x-azure-ref", "x-azure-clientip", "x-azure-socketip", "x-azure-requestchain",
    "x-arr-log-id", "x-vercel-id", "x-envoy-external-address", "x-envoy-internal", "x-scheme",
    "x-forwarded-protocol", "*-client-port", "*-connecting-ipv6", "x-vercel-forwarded-for", "rndr-id",
    "akamai-origin-hop", "akamai-grn", "cloudfront-viewer-tls", "cloudfront-viewer-header-order",
    "cloudfront-viewer-header-count",
    // Firewalls and bot filters. Only AWS can decrypt its token. A TLS fingerprint changes when a session is resumed.
    "x-aws-waf-token", "cf-bot-score", "cf-threat-score", "cf-ja3-hash", "cf-ja4", "cloudfront-viewer-ja3-fingerprint",
    "cloudfront-viewer-ja4-fingerprint", "x-sigsci-tags"}), BareWords::included);
// clang-format on
constexpr NameList secret_headers(std::to_array<std::string_view>({"*authorization", "*authentication", "*auth", "*key",
                                                                   "*token", "*secret", "*password", "*jwt", "*session",
                                                                   "*session-id", "*sessionid", "*identity",
                                                                   "*principal", "*assertion", "*oidc-data",
                                                                   "*userinfo", "*client-cert", "*client-cert-info"}));
constexpr NameList identifier_headers(std::to_array<std::string_view>({"*-user", "*user-id", "*userid", "*username",
                                                                       "*-email", "*client-id", "*consumer-id",
                                                                       "*principal-id", "*principal-name", "*key-id"}));
constexpr NameList tenant_headers(std::to_array<std::string_view>(
    {"*tenant*", "*organi*", "*-org", "*org-id", "*orgid", "*account*", "*workspace*", "*project*", "*team*",
     "*company*", "*customer*", "*merchant*", "*realm*", "*sudo", "*impersonat*", "*on-behalf-of*", "*act-as*",
     "x-forwarded-host", "x-forwarded-prefix"}));
constexpr NameList secret_parameters(
    std::to_array<std::string_view>({"key", "*api-key", "*apikey", "access-key", "subscription-key", "token",
                                     "access-token", "api-token", "auth-token", "private-token", "client-secret"}));
/// With those that are named like a credential header, these are the parameters of a signed URL or a login.
constexpr NameList signing_parameters(std::to_array<std::string_view>({"*signature", "*sig", "*credential", "sid",
                                                                       "user"}));
/// Cookies of load balancers, bot filters, analytics and CSRF protection. These patterns are case-sensitive.
constexpr NameList varying_cookies(std::to_array<std::string_view>(
    {"AWSALB*",       "AWSELB",         "AWSELBCORS", "GCLB",    "ARRAffinity*", "ApplicationGatewayAffinity*",
     "BIGipServer*",  "INGRESSCOOKIE",  "SERVERID",   "__cf_bm", "__cflb",       "_cfuvid",
     "_abck",         "ak_bmsc",        "bm_sv",      "_ga",     "_ga_*",        "_gid",
     "_gat",          "_gat_*",         "_gcl_*",     "__utm*",  "_fbp",         "_fbc",
     "_hj*",          "_clck",          "_clsk",      "_uetsid", "_uetvid",      "_pk_*",
     "_dd_s",         "ai_session",     "ai_user",    "ajs_*",   "sbjs_*",       "XSRF-TOKEN",
     "aws-waf-token", "__cfwaitingroom"}));
constexpr NameList secret_cookies(std::to_array<std::string_view>({"*sess*", "*sid", "*sid-*", "*sid.*", "*auth*",
                                                                   "*token*", "*jwt*"}));
constexpr NameList identifier_cookies(std::to_array<std::string_view>(
    {"*login*", "*logged-in*", "*user*", "*identity*", "*remember*", "*account*", "*tenant*", "*aspnet*"}));
/// Further names that cannot be labels, in any location. They are compared without punctuation.
constexpr NameList secret_words(std::to_array<std::string_view>(
    {"*token", "*secret", "*password", "*passwd", "*passphrase", "*authorization", "*credential", "*credentials",
     "*jwt", "*session", "*sessionid", "*cookie", "*assertion", "*apikey", "*accesskey", "*secretkey", "*privatekey"}));

std::string fold_name(std::string_view name) {
    auto folded = base::to_lower(name);
    if (folded.find('_') != folded.npos) std::ranges::replace(folded, '_', '-');
    return folded;
}

bool pattern_matches(std::string_view pattern, std::string_view name) {
    const bool any_start = base::consume(pattern, '*');
    if (!pattern.ends_with('*')) return any_start ? name.ends_with(pattern) : name == pattern;
    pattern.remove_suffix(1);
    return any_start ? name.find(pattern) != std::string_view::npos : name.starts_with(pattern);
}

NameClass classify_header(std::string_view folded) {
    if (varying_headers.matches(folded)) return NameClass::varying;
    if (secret_headers.matches(folded)) return NameClass::secret;
    return identifier_headers.matches(folded) ? NameClass::identifier : NameClass::unknown;
}

}  // namespace

NameClass classify_name(CredentialKind kind, std::string_view name) {
    const auto folded = fold_name(name);
    switch (kind) {
        case CredentialKind::header: return classify_header(folded);
        case CredentialKind::cookie:
            if (varying_cookies.matches(name)) return NameClass::varying;
            if (secret_cookies.matches(folded)) return NameClass::secret;
            return identifier_cookies.matches(folded) ? NameClass::identifier : NameClass::unknown;
        case CredentialKind::query:
            if (secret_parameters.matches(folded)) return NameClass::secret;
            return signing_parameters.matches(folded) || classify_header(folded) > NameClass::unknown
                       ? NameClass::unknown
                       : NameClass::varying;
        case CredentialKind::client_cert: return NameClass::secret;
    }
    std::abort();
}

bool is_tenant_header(std::string_view name) { return tenant_headers.matches(fold_name(name)); }

bool entry_matches(const CredentialPart& entry, CredentialKind kind, std::string_view name) {
    if (entry.kind != kind) return false;
    return kind == CredentialKind::cookie ? pattern_matches(entry.name, name)
                                          : pattern_matches(fold_name(entry.name), fold_name(name));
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
    const auto is_included = [&](const CredentialPart& entry) { return entry_matches(entry, kind, name); };
    if (std::ranges::any_of(policy.credentials.include, is_included)) return true;
    const auto letters = base::letters_of(name);
    if (letters.ends_with("idempotencykey")) return false;
    return secret_words.matches(letters) || classify_name(kind, name) == NameClass::secret;
}

}  // namespace oncegate::core
