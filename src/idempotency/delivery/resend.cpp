#include "idempotency/delivery/resend.hpp"

#include "core/record/retry_schedule.hpp"
#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

namespace {

bool has_final_result(const core::Record& record) {
    return record.state == core::State::completed || record.state == core::State::not_replayable;
}

core::StoredCopy stored_copy(const std::optional<store::DeliveryStatus>& status) {
    if (!status) return core::StoredCopy::none;
    if (!status->dead_lettered) return core::StoredCopy::queued;
    return status->maybe_executed ? core::StoredCopy::maybe_executed : core::StoredCopy::not_executed;
}

}  // namespace

Task<Result<bool, core::ProblemKind>> prepare_resend(const proxy::RequestContext& request, store::Store& store,
                                                     const core::RecordId& id, const core::Record& record) {
    if (has_final_result(record)) co_return false;
    const auto& policy = *request.route.policy;
    const store::FindRequest find{id};
    const auto status = co_await timed(request, "find_request", store.execute(find));
    if (!status) co_return core::ProblemKind::store_unavailable;

    const auto action = core::decide_resend(policy, record.state, stored_copy(*status));
    if (action == core::ResendAction::reject) {
        // The copy is also absent if the delivery has finished since the record was read.
        const auto current = co_await lookup(request, store, id);
        if (!current) co_return core::ProblemKind::store_unavailable;
        if (*current && has_final_result(**current)) co_return false;
        if (record.state == core::State::unknown) co_return core::ProblemKind::outcome_unknown;
        co_return core::ProblemKind::in_flight;
    }
    if (action == core::ResendAction::hold) {
        request.warn("resent message on route",
                     "the message remains a dead letter because it may have been executed; resolve or redeliver it; "
                     "key_hash " +
                         request.info.key_hash);
    }
    if (action != core::ResendAction::deliver) co_return false;

    // Queue the message before the takeover, because other duplicates are acknowledged while the record is in flight.
    store::Reschedule command{id, record.created_ms, core::first_due_delay(policy), "the sender resent the message"};
    command.tries = store::Reschedule::RetryCount::reset;
    command.attempt = record.attempt;
    const auto queued = co_await timed(request, "reschedule", store.execute(command));
    if (!queued) co_return core::ProblemKind::store_unavailable;
    co_return true;
}

}  // namespace oncegate::idempotency
