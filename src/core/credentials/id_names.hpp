#pragma once
// The twelve lists of names that decide operation IDs and guard IDs. They must never change, because a retry would then
// miss the receipt or the guard of its first attempt, and execute again. A test pins them. Add a name to a list in
// names.cpp instead.

#include "core/credentials/name_list.hpp"

namespace oncegate::core {

/// An omission from this list causes a 409, but a pattern that matches an identity leaks a response. A pattern such as
/// "*-date" also matches the bare word.
// clang-format off
inline constexpr NameList varying_headers(std::to_array<std::string_view>({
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
inline constexpr NameList secret_headers(std::to_array<std::string_view>(
    {"*authorization", "*authentication", "*auth", "*key", "*token", "*secret", "*password", "*jwt", "*session",
     "*session-id", "*sessionid", "*identity", "*principal", "*assertion", "*oidc-data", "*userinfo", "*client-cert",
     "*client-cert-info"}));
inline constexpr NameList identifier_headers(
    std::to_array<std::string_view>({"*-user", "*user-id", "*userid", "*username", "*-email", "*client-id",
                                     "*consumer-id", "*principal-id", "*principal-name", "*key-id"}));
inline constexpr NameList tenant_headers(std::to_array<std::string_view>(
    {"*tenant*", "*organi*", "*-org", "*org-id", "*orgid", "*account*", "*workspace*", "*project*", "*team*",
     "*company*", "*customer*", "*merchant*", "*realm*", "*sudo", "*impersonat*", "*on-behalf-of*", "*act-as*",
     "x-forwarded-host", "x-forwarded-prefix"}));
inline constexpr NameList secret_parameters(
    std::to_array<std::string_view>({"key", "*api-key", "*apikey", "access-key", "subscription-key", "token",
                                     "access-token", "api-token", "auth-token", "private-token", "client-secret"}));
/// With those that are named like a credential header, these are the parameters of a signed URL or a login.
inline constexpr NameList signing_parameters(std::to_array<std::string_view>({"*signature", "*sig", "*credential",
                                                                              "sid", "user"}));
/// Cookies of load balancers, bot filters, analytics and CSRF protection. These patterns are case-sensitive.
inline constexpr NameList varying_cookies(std::to_array<std::string_view>(
    {"AWSALB*",       "AWSELB",         "AWSELBCORS", "GCLB",    "ARRAffinity*", "ApplicationGatewayAffinity*",
     "BIGipServer*",  "INGRESSCOOKIE",  "SERVERID",   "__cf_bm", "__cflb",       "_cfuvid",
     "_abck",         "ak_bmsc",        "bm_sv",      "_ga",     "_ga_*",        "_gid",
     "_gat",          "_gat_*",         "_gcl_*",     "__utm*",  "_fbp",         "_fbc",
     "_hj*",          "_clck",          "_clsk",      "_uetsid", "_uetvid",      "_pk_*",
     "_dd_s",         "ai_session",     "ai_user",    "ajs_*",   "sbjs_*",       "XSRF-TOKEN",
     "aws-waf-token", "__cfwaitingroom"}));
inline constexpr NameList secret_cookies(std::to_array<std::string_view>({"*sess*", "*sid", "*sid-*", "*sid.*",
                                                                          "*auth*", "*token*", "*jwt*"}));
inline constexpr NameList identifier_cookies(std::to_array<std::string_view>(
    {"*login*", "*logged-in*", "*user*", "*identity*", "*remember*", "*account*", "*tenant*", "*aspnet*"}));

// A guard omits a tenant header that also matches one of the remaining lists, because it can change in a retry.

/// Further headers that vary. Vendors put identities under the same prefixes, as in X-Appengine-User-Email,
/// CloudFront-Viewer-Cert-Subject, X-Vercel-Oidc-Token and Cf-Access-Client-Id, so most entries are whole names.
// clang-format off
inline constexpr NameList incidental_headers(std::to_array<std::string_view>({
    // Cloudflare
    "cf-ipcity", "cf-ipcontinent", "cf-iplatitude", "cf-iplongitude", "cf-region", "cf-region-code", "cf-metro-code",
    "cf-postal-code", "cf-timezone", "cf-pseudo-ipv4", "cf-ew-via", "cf-verified-bot",
    // CloudFront
    "cloudfront-is-*", "cloudfront-forwarded-proto", "cloudfront-viewer-asn", "cloudfront-viewer-city",
    "cloudfront-viewer-country*", "cloudfront-viewer-latitude", "cloudfront-viewer-longitude",
    "cloudfront-viewer-metro-code", "cloudfront-viewer-postal-code", "cloudfront-viewer-time-zone",
    "cloudfront-viewer-http-version",
    // Akamai, Fly, Vercel and App Engine
    "x-akamai-edgescape", "x-akamai-device-characteristics", "x-akamai-config-log-detail", "x-akamai-sr-hop",
    "akamai-bot", "akamai-epd", "akamai-reputation", "fly-region", "fly-forwarded-*", "fly-tracestate",
    "x-vercel-ip-*", "x-vercel-ja3-digest", "x-vercel-ja4-digest", "x-vercel-proxied-for", "x-vercel-proxy-signature*",
    "x-vercel-deployment-url", "x-appengine-country", "x-appengine-region", "x-appengine-city",
    "x-appengine-citylatlong", "x-appengine-user-ip", "x-appengine-https", "x-appengine-request-log-id",
    "x-appengine-api-ticket",
    // Service meshes, task queues, webhook senders and the FAPI profile of open banking
    "x-envoy-peer-metadata*", "x-envoy-decorator-operation", "x-cloudtasks-task*", "x-appengine-task*",
    "x-gitlab-webhook-uuid", "x-fapi-interaction-id", "x-fapi-customer-ip-address",
    // Client hints and the versions of a client
    "x-client-data", "viewport-width", "width", "dpr", "device-memory", "*app-version", "*os-version",
    // AppDynamics, Dynatrace, Instana, Application Insights, PostHog and DataDome
    "singularityheader", "adrum", "adrum-1", "x-dynatrace-*", "x-dtpc", "x-dtc", "x-dtinit", "x-dtreferer",
    "x-instana-l", "request-context", "correlation-context", "x-ms-request-root-id", "x-posthog-session-id",
    "x-posthog-window-id", "x-datadome-clientid"}));
// clang-format on
inline constexpr NameList preview_headers(
    std::to_array<std::string_view>({"*dry-run*", "*dryrun*", "*test-mode*", "*testmode*", "*sandbox*", "*preview*",
                                     "*validate-only*", "*validateonly*", "prefer"}));
/// Words in the name of a value that proves a caller's identity, as in X-Merchant-Sign or X-Account-Token-V2.
inline constexpr NameList proof_headers(std::to_array<std::string_view>(
    {"*signature*", "*-sig", "*-sign", "*hmac*", "*-mac", "*digest*", "*checksum*", "*hash*", "*token*", "*secret*",
     "*passw*", "*passphrase*", "*credential*", "*session*", "*jwt*"}));

}  // namespace oncegate::core
