#include "idempotency/response/recording.hpp"

#include "base/text/ascii.hpp"
#include "http/field_list.hpp"
#include "http/retry_after.hpp"

namespace oncegate::idempotency {

core::Storability response_storability(const core::Policy& policy, const http::Fields& fields) {
    auto storability = core::Storability::replayable;
    if (!policy.record.respect_no_store) return storability;
    http::for_each_element(fields.combined("Cache-Control").value_or(""), [&](std::string_view directive) {
        if (base::iequals(directive, "no-store")) storability = core::Storability::no_store;
    });
    return storability;
}

std::shared_ptr<core::StoredResponse> stored_head(const proxy::RequestContext& request,
                                                  const http::ResponseHead& head) {
    auto response = std::make_shared<core::StoredResponse>();
    response->status = head.status;
    response->reason = head.reason;
    response->fields = head.fields;
    response->span = request.info.tracing.span;
    for (const auto& name : request.route.policy->record.exclude_headers) response->fields.remove(name);
    return response;
}

ResponseOutcome::ResponseOutcome(const core::Policy& policy, const http::ResponseHead& received)
    : status_(received.status),
      storability_(response_storability(policy, received.fields)),
      outcome_field_(received.fields.combined("Idempotency-Outcome").value_or("")),
      retry_after_(http::retry_after(received.fields)) {}

Recording::Recording(Recorder& recorder, const http::ResponseHead& head, ResponseOutcome outcome)
    : response_(stored_head(recorder.request(), head)),
      outcome_(std::move(outcome)),
      body_(recorder.engine().store, recorder.claim().token) {
    if (recorder.classify(outcome_.get()) != core::Disposition::complete) body_.discard();
}

Task<void> Recording::finish(Recorder& recorder) {
    co_await body_.finish(recorder.request(), *response_);
    auto outcome = outcome_.get();
    if (body_.is_discarded() && outcome.storability == core::Storability::replayable)
        outcome.storability = core::Storability::too_large;
    co_await recorder.record(recorder.classify(outcome), outcome, response_, body_.take_pending());
}

}  // namespace oncegate::idempotency
