#include "idempotency/claim.hpp"

#include "core/record/tokens.hpp"

namespace oncegate::idempotency {

store::Claim claim_for(const config::Route& route, const core::RecordId& id, core::Fingerprint fingerprint) {
    const auto& policy = *route.policy;
    store::Claim claim;
    claim.id = id;
    claim.route = route.id();
    claim.fingerprint = std::move(fingerprint);
    claim.lease = policy.lease;
    claim.ttl = policy.ttl;
    claim.tombstone = policy.tombstone;
    claim.reject_tombstone = policy.after_ttl == core::AfterTtl::reject;
    return claim;
}

Task<ClaimResult> claim_key(store::Store& store, Finalizer* finalizer, store::Claim claim,
                            const core::Record* previous) {
    claim.owner = core::new_owner_token(base::SystemClock::now());
    if (previous != nullptr) {
        claim.take_over_unknown = true;
        claim.previous = store::ended_attempt(*previous);
        // The store compares fingerprints as bytes, and this one may have been computed with older settings.
        claim.fingerprint = previous->fingerprint;
    }
    // Until the store responds, the attempt number is known only for a takeover. Zero matches any attempt.
    const auto attempt = previous != nullptr ? previous->attempt + 1 : 0;
    Grant grant{{claim.id, claim.owner, attempt, 0, claim.request || previous != nullptr}, base::SteadyClock::now()};
    const bool is_acknowledged = claim.request && claim.request->acknowledged;

    auto outcome = co_await store.execute(std::move(claim));
    if (!outcome) {
        // An asynchronous message must remain, because a duplicate may have seen its record and been acknowledged.
        if (outcome.error().certainty == store::StoreError::Certainty::uncertain && !is_acknowledged) {
            store::MarkUnknown undo{grant.token, "store error while claiming the key"};
            if (previous != nullptr) undo = restore(grant.token, *previous);
            if (finalizer != nullptr) finalizer->abandon_claim(undo);
            if (finalizer == nullptr) co_await undo_claim(store, undo);
        }
        co_return std::move(outcome).error();
    }
    if (auto* record = std::get_if<core::Record>(&*outcome))
        co_return std::make_shared<const core::Record>(std::move(*record));
    const auto& claimed = std::get<store::Claimed>(*outcome);
    grant.token.attempt = claimed.attempt;
    grant.token.created_ms = claimed.created_ms;
    grant.after_expiry = claimed.after_expiry;
    co_return grant;
}

Task<ClaimResult> take_over(store::Store& store, Finalizer* finalizer, store::Claim claim,
                            const core::Record& previous) {
    claim.id = previous.id;
    claim.route = previous.route;
    claim.trace = previous.trace;
    auto result = co_await claim_key(store, finalizer, std::move(claim), &previous);
    const auto* grant = result ? std::get_if<Grant>(&*result) : nullptr;
    if (grant == nullptr || grant->took_over()) co_return std::move(result);
    const store::Release release{grant->token};
    co_await store.execute(release);
    co_return RecordPtr();
}

store::MarkUnknown restore(const store::FencingToken& token, const core::Record& previous) {
    return {token, previous.reason, store::ended_attempt(previous)};
}

}  // namespace oncegate::idempotency
