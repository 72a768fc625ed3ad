// Performs the actions that can replace an attempt with an unknown outcome.

#include "core/record/guard.hpp"
#include "idempotency/acquisition/steps.hpp"
#include "idempotency/delivery/message.hpp"
#include "idempotency/probe.hpp"
#include "idempotency/store_call.hpp"

namespace oncegate::idempotency::acquisition {

namespace {

/// Claims the key of the `unknown` record. If another request was first, the next round starts from the beginning.
Task<Step> claim_unknown(Progress& progress, core::OwnRecord record, http::SpanContext trace) {
    if (!std::holds_alternative<SingleFlight::Leader>(progress.role)) co_return DecideAgain();
    auto step = co_await claim_record(progress, record.shared(), trace);
    if (std::holds_alternative<DecideAgain>(step)) co_return DecideAgain();
    co_return std::move(step);
}

/// Returns the attempt in `step` if it replaces an earlier one. If the record has expired, the key is new instead.
Attempt* replacing_attempt(Step& step) {
    auto* attempt = std::get_if<Attempt>(&step);
    return attempt != nullptr && attempt->claim().took_over() ? attempt : nullptr;
}

}  // namespace

Task<Step> perform(Progress& progress, core::TakeOver, core::OwnRecord record) {
    return claim_unknown(progress, std::move(record), progress.request.info.tracing.span);
}

Task<Step> perform(Progress& progress, core::RecordFailure, core::OwnRecord record) {
    UpstreamResult result{.failure = core::Failure{core::Failure::Cause::broken, http::SendState::maybe_processed}};
    auto step = co_await claim_unknown(progress, record, record->trace);
    auto* attempt = replacing_attempt(step);
    if (attempt == nullptr) co_return std::move(step);
    const auto finished = co_await attempt->finish(progress.request, result);
    co_return reply_for(progress.request, result, finished);
}

Task<Step> perform(Progress& progress, core::Probe, core::OwnRecord record) {
    // The claim comes first, so that no other request with this key queries the upstream or is forwarded meanwhile.
    auto step = co_await claim_unknown(progress, record, record->trace);
    auto* attempt = replacing_attempt(step);
    if (attempt == nullptr) co_return std::move(step);
    auto reply = co_await resolve_by_probe(progress.keyed, *attempt, record);
    if (reply) co_return std::move(*reply);
    co_return DecideAgain();
}

Task<Step> perform(Progress& progress, core::Accept, core::OwnRecord record) {
    if (core::may_be_undone(progress.policy, *record)) {
        const store::FindGuard find{record->guard.value()};
        const auto guard = co_await call_store(progress.request, progress.engine.store, find);
        if (!guard) co_return progress.store_unavailable();
        const core::Reject refusal{core::ProblemKind::in_flight};
        if (!*guard || (*guard)->holder != record->id) co_return co_await perform(progress, refusal, record);
    }
    const auto deliver = co_await prepare_resend(progress.request, progress.engine.store, progress.id, *record);
    if (!deliver) {
        const core::Reject refusal{deliver.error()};
        co_return co_await perform(progress, refusal, record);
    }
    if (!*deliver) co_return Acknowledged();
    co_return co_await claim_unknown(progress, record, progress.request.info.tracing.span);
}

}  // namespace oncegate::idempotency::acquisition
