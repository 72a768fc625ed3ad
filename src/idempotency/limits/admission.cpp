#include "idempotency/limits/admission.hpp"

#include <fmt/format.h>

namespace oncegate::idempotency {

Result<async::KeyedLimiter::Permit, Obstacle> admit(SharedState& shared, const KeyedRequest& keyed, bool is_takeover) {
    const auto& request = keyed.request;
    const auto client = request.client.account().client();
    if (!shared.storage.admits(client)) return Obstacle(async::Resource::storage);
    for (const auto resource : {async::Resource::memory, async::Resource::files}) {
        if (!request.process.budget.admits(client, resource, 0)) return Obstacle(resource);
    }
    async::KeyedLimiter::Permit permit;
    if (const auto& limit = keyed.identity.limit) {
        permit = shared.in_flight_per_scope.try_acquire(limit->group, limit->requests);
        if (!permit) return Obstacle(Limit::scope);
    }
    if (is_takeover || !core::can_block_keys(*request.route.policy)) return permit;
    if (request.snapshot().upstream(request.route.upstream).health->has_outage()) return Obstacle(Limit::outage);
    return permit;
}

proxy::Rejection refuse(proxy::RequestContext& request, Obstacle obstacle) {
    using core::ProblemKind;
    if (const auto* resource = std::get_if<async::Resource>(&obstacle)) {
        auto refusal = request.refuse(*resource);
        if (*resource != async::Resource::storage) return refusal;
        // A full store has one error type, whichever check finds it.
        return proxy::rejection(ProblemKind::store_unavailable,
                                "The store has no space for new idempotency keys of this client. The request was not "
                                "processed. Retry later with the same key.");
    }
    if (std::get<Limit>(obstacle) == Limit::scope) {
        request.warn("limit on route",
                     fmt::format("a caller reached max_in_flight_per_scope; key_hash {}", request.info.key_hash));
        return proxy::rejection(
            ProblemKind::overloaded,
            "The caller has too many requests in progress. The request was not processed. Retry with the same key.",
            429);
    }
    const auto& upstream = request.upstream();
    request.warn("outage on route",
                 fmt::format("refusing new keys, because the health check of upstream {} returns 502 or 504 "
                             "on every server",
                             upstream.name));
    auto refusal = proxy::rejection(
        ProblemKind::upstream_unreachable,
        "The service is unavailable. The request was not processed. Retry later with the same key.", 503);
    refusal.problem.retry_after = std::chrono::ceil<std::chrono::seconds>(upstream.health.value().interval);
    return refusal;
}

}  // namespace oncegate::idempotency
