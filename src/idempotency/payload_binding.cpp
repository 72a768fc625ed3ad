#include "idempotency/payload_binding.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "core/record/scope.hpp"
#include "idempotency/engine.hpp"
#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

namespace {

/// Returns the claim that creates a binding. The claim stores `bound` in place of a fingerprint.
store::Claim binding_claim(const proxy::RequestContext& request, const core::RecordId& bound) {
    const auto& route = request.route;
    // This label is hashed into stored record IDs and must not change.
    const std::vector<core::ScopeValue> scope{{"signed payload", route.id()}};
    const PendingClaim pending(route, core::make_record_id(scope, base::to_hex(*request.signed_payload)));
    auto claim = pending.operation({"binding", bound, {}});
    // A binding must last while the signature is valid or, if that is forever, while the bound record is retained. The
    // TTL of that record can start later, for example after a failed delivery.
    const auto& policy = *route.policy;
    claim.ttl = policy.ttl +
                (route.signature->signs_timestamp() ? 2 * route.signature->tolerance : policy.ttl + policy.tombstone);
    claim.tombstone = {};
    claim.reject_tombstone = false;
    return claim;
}

}  // namespace

bool needs_payload_binding(const proxy::RequestContext& request) {
    return request.signed_payload && !core::signature_covers_identity(*request.route.signature, *request.route.policy);
}

Task<store::StoreResult<core::RecordId>> bind_payload(const proxy::RequestContext& request, store::Store& store,
                                                      core::RecordId id) {
    const auto claim = binding_claim(request, id);
    const auto outcome = co_await timed(request, "claim", store.claim(claim));
    if (!outcome) co_return outcome.error();

    store::Complete completion;
    if (const auto* granted = std::get_if<store::Claimed>(&*outcome)) {
        completion.token = {claim.id, claim.owner, granted->attempt, granted->created_ms, false};
    } else {
        const auto& existing = std::get<core::Record>(*outcome);
        if (existing.state == core::State::tombstone)
            co_return store::not_applied(store::StoreError::Kind::rejected, "the binding expired during the claim");
        id = existing.fingerprint.digest;
        if (existing.state == core::State::not_replayable) co_return id;
        completion.token = store::fencing_token(existing);
    }
    // The binding is already in effect, but an open record would be reported as an unknown outcome. If this write
    // fails, the sender's retry repeats it.
    completion.state = core::State::not_replayable;
    completion.reason = fmt::format("binds a signed payload to record {}", base::to_hex(id));
    const auto written = co_await timed(request, "complete", store.complete(completion));
    if (!written) co_return written.error();
    co_return id;
}

Result<void, proxy::Rejection> check_repeated_payload(const proxy::RequestContext& request, const core::RecordId& id,
                                                      const core::RecordId& bound) {
    request.warn("repeated payload on route",
                 fmt::format("signed payload was already received with another key or scope; key_hash {}; previous "
                             "key_hash {}",
                             request.info.key_hash, request.process.log_ids.encode_record(bound)));
    // A response must not be replayed to another scope, and an outcome probe needs the key that the upstream received.
    const auto& policy = *request.route.policy;
    const bool same_scope = std::equal(id.begin(), id.begin() + sizeof(core::ScopePrefix), bound.begin());
    if (same_scope && policy.unknown_outcome != core::UnknownOutcome::ask) return {};
    return proxy::rejection(core::ProblemKind::key_reused,
                            "The signed payload was already received with another idempotency key or scope.",
                            policy.fingerprint.mismatch_status);
}

}  // namespace oncegate::idempotency
