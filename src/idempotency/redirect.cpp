#include "idempotency/redirect.hpp"

#include <algorithm>

#include "base/clock.hpp"
#include "core/record/scope.hpp"
#include "idempotency/response/recording.hpp"
#include "idempotency/store_call.hpp"
#include "proxy/routing.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::chrono::milliseconds settle_interval{20};

/// The result keeps the scope prefix of `id`, so that erasing the scope also erases the redirect.
core::RecordId redirect_id(core::RecordId id, const base::Digest& fingerprint) {
    base::Sha256 hash;
    hash.update_prefixed("redirect");
    hash.update(id);
    hash.update(fingerprint);
    constexpr auto prefix = sizeof(core::ScopePrefix);
    std::copy_n(hash.finish().begin(), id.size() - prefix, id.begin() + prefix);
    return id;
}

/// Repeats `claim` while another request is recording the same redirect, for at most the store's timeout. If that
/// request has failed, its record stays in flight until it is abandoned or its lease expires.
Task<store::StoreResult<store::ClaimOutcome>> claim_when_settled(Engine& engine, const proxy::RequestContext& request,
                                                                 const store::Claim& claim, bool takes_key) {
    const auto deadline = base::SteadyClock::now() + request.config().store.timeout;
    Timer timer(engine.executor);
    for (;;) {
        auto outcome = co_await timed(request, "claim", engine.store.execute(claim));
        const auto* old = outcome && !takes_key ? std::get_if<core::Record>(&*outcome) : nullptr;
        if (old == nullptr || old->state != core::State::in_flight || base::SteadyClock::now() >= deadline)
            co_return outcome;
        timer.expires_after(settle_interval);
        co_await timer.async_wait(use_task);
    }
}

}  // namespace

Task<bool> record_redirect(Engine& engine, const proxy::RequestContext& request, store::Claim claim,
                           std::shared_ptr<const core::StoredResponse> redirect) {
    auto& store = engine.store;
    const auto location = redirect->fields.find("Location");
    if (!location) co_return true;
    const bool takes_key =
        proxy::leaves_scope(request.config(), request.snapshot().routes(), request.route, request.head(), *location);
    if (!takes_key) {
        claim.id = redirect_id(claim.id, claim.fingerprint.digest);
        claim.ttl += claim.lease;  // The record of the new target is created later, and must not outlive this one.
        claim.tombstone = {};
        claim.reject_tombstone = false;
    }
    auto outcome = co_await claim_when_settled(engine, request, claim, takes_key);
    if (const auto* old = outcome && !takes_key ? std::get_if<core::Record>(&*outcome) : nullptr) {
        const bool is_current = old->response && old->fingerprint == claim.fingerprint &&
                                old->response->fields.find("Location") == location;
        if (is_current || old->state == core::State::in_flight) co_return is_current;
        const store::Delete removal{claim.id, "replaced by a later redirect", false, old->created_ms};
        const auto removed = co_await timed(request, "delete", store.execute(removal));
        if (!removed) co_return false;
        outcome = co_await claim_when_settled(engine, request, claim, takes_key);
    }
    if (!outcome) {
        if (outcome.error().certainty == store::StoreError::Certainty::uncertain)
            engine.finalizer.abandon_claim(claim.id, claim.owner);
        co_return false;
    }
    const auto* granted = std::get_if<store::Claimed>(&*outcome);
    if (granted == nullptr) co_return true;
    store::Complete completion;
    completion.token = {claim.id, claim.owner, granted->attempt, granted->created_ms, false};
    completion.response = redirect;
    if (response_storability(*request.route.policy, redirect->fields) != core::Storability::replayable) {
        auto location_only = std::make_shared<core::StoredResponse>();
        location_only->status = redirect->status;
        location_only->fields.add("Location", *location);
        completion.response = std::move(location_only);
    }
    const auto written = co_await timed(request, "complete", store.execute(completion));
    if (!written) engine.finalizer.abandon_claim(claim.id, claim.owner);
    co_return written.has_value();
}

Task<store::StoreResult<std::shared_ptr<const core::Record>>> find_redirect(const proxy::RequestContext& request,
                                                                            store::Store& store, core::RecordId id,
                                                                            base::Digest fingerprint) {
    auto found = co_await lookup(request, store, redirect_id(id, fingerprint));
    if (!found) co_return found.error();
    if (!*found || (*found)->state != core::State::completed) co_return std::shared_ptr<const core::Record>();
    co_return std::make_shared<const core::Record>(std::move(**found));
}

}  // namespace oncegate::idempotency
