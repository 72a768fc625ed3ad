#include "proxy/filters/jwt_auth.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>
#include <vector>

#include "base/clock.hpp"
#include "base/jwt/verifier.hpp"

namespace oncegate::proxy {

namespace {

Rejection invalid_token(std::string_view reason) {
    auto invalid =
        rejection(core::ProblemKind::unauthorized, fmt::format("{}. The request was not forwarded.", reason));
    invalid.problem.www_authenticate = fmt::format(R"(Bearer error="invalid_token", error_description="{}")", reason);
    return invalid;
}

/// The token may be valid, so the status is not 401, which would make the client discard it.
Rejection token_keys_unavailable() {
    auto unavailable = rejection(core::ProblemKind::upstream_unreachable,
                                 "The keys for verifying the token are unavailable, so the request was not forwarded. "
                                 "Retry with the same idempotency key.",
                                 503);
    unavailable.problem.retry_after = std::chrono::seconds(1);
    return unavailable;
}

/// Returns the providers whose keys may verify `token`. Discovered keys are valid only for their own issuer.
std::vector<const RemoteKeys*> providers_for(const RequestContext& request, std::string_view token) {
    const auto issuer = request.route.jwt->keys.empty() ? base::claimed_issuer(token) : "";
    std::vector<const RemoteKeys*> providers;
    for (const auto& provider : request.snapshot().route(request.route_index).remote_keys) {
        if (!provider.source().is_issuer || provider.source().url == issuer) providers.push_back(&provider);
    }
    return providers;
}

/// The query has the keys of all providers, so that a cached token need not be decoded to find its issuer.
base::TokenCache::Query token_query(const RequestContext& request, std::string_view token) {
    const auto& route = request.snapshot().route(request.route_index);
    base::TokenCache::Query query{token, route.token_rules};
    for (const auto& provider : route.remote_keys) query.key_sets.push_back(provider.keys());
    return query;
}

std::int64_t token_time() { return std::chrono::system_clock::to_time_t(base::SystemClock::now()); }

Task<JwtResult> verify_with_refresh(const RequestContext& request, std::string_view token) {
    // The first refresh may only join a fetch that started before the provider published the key.
    constexpr int max_refreshes = 2;
    const auto& rules = request.snapshot().route(request.route_index).token_rules;
    const auto providers = providers_for(request, token);
    if (providers.empty() && rules.keys.empty())
        co_return invalid_token("The token's issuer is missing or not allowed");
    for (int refreshes = 0;; ++refreshes) {
        const bool current = std::ranges::all_of(providers, &RemoteKeys::is_current);
        // The query is read first. If another thread then replaces the keys, the new entry is never found.
        const auto query = token_query(request, token);
        const auto fetched = providers | std::views::transform(&RemoteKeys::keys) | std::ranges::to<std::vector>();
        auto claims = request.worker_config.token_cache().verify(query, token_time(), fetched);
        if (claims) co_return std::move(*claims);

        if (claims.error().expired) {
            request.warn("expired token on route",
                         "the client received 401 and must renew its token; if this route also matches the endpoint "
                         "that renews tokens, add an earlier route for that endpoint without jwt or idempotency");
        }
        const bool needs_keys = claims.error().unknown_key && !providers.empty();
        if (needs_keys && refreshes > 0 && !current) co_return token_keys_unavailable();
        if (!needs_keys || refreshes == max_refreshes) co_return invalid_token(claims.error().message);
        for (const auto* provider : providers)
            co_await provider->refresh_on_demand(request.process.metrics, request.process.log);
    }
}

}  // namespace

Task<JwtResult> verify_jwt(const RequestContext& request) {
    const auto& header = request.route.jwt->header;
    const auto& fields = request.head().fields;
    if (fields.count(header) > 1)
        co_return invalid_token(fmt::format("The request has more than one {} header", header));

    auto token = fields.find(header).value_or("");
    if (const auto scheme = token.substr(0, token.find(' ')); base::iequals(scheme, "Bearer")) {
        token = base::trim_ows(token.substr(scheme.size()));
    } else if (base::iequals(header, "Authorization") || token.empty()) {
        co_return base::SharedClaims();
    }
    auto cached = request.worker_config.token_cache().find(token_query(request, token), token_time());
    if (cached) co_return std::move(cached);
    co_return co_await verify_with_refresh(request, token);
}

}  // namespace oncegate::proxy
