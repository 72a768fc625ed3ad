#include "idempotency/recorder.hpp"

#include <fmt/format.h>

#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

using core::Disposition;

namespace {

void warn_about_missing_evidence(const proxy::RequestContext& request, const core::UpstreamResponse& response) {
    const auto cause =
        response.evidence == core::Evidence::gateway_error
            ? std::string(
                  "came from a gateway that may have forwarded the request. If the gateway reached no server, make it "
                  "send Proxy-Status with attempts=0")
            : fmt::format(
                  "took more than {} ms and has no Retry-After, so the handler may have run. If the upstream sends it "
                  "only before it does any work, add Retry-After to it, or list {} without ? in record.free_statuses "
                  "(`oncegate explain` shows the current list)",
                  core::max_refusal_delay.count(), response.status);
    request.warn("unknown outcome on route",
                 fmt::format("the key was not released because the {} response {}; key_hash {}", response.status, cause,
                             request.info.key_hash));
}

}  // namespace

Task<void> Recorder::record(Disposition disposition, core::UpstreamOutcome outcome,
                            std::shared_ptr<const core::StoredResponse> response,
                            std::unique_ptr<PendingBody> pending) {
    if (disposition != Disposition::complete) result_.reason = core::reason_text(outcome);
    if (const auto* received = std::get_if<core::UpstreamResponse>(&outcome)) {
        result_.retry_after = received->retry_after;
        if (core::lacks_evidence(*request_.route.policy, *received)) warn_about_missing_evidence(request_, *received);
    }
    if (core::may_have_checkpoint(*request_.route.policy, outcome, disposition)) {
        const auto checkpoint = co_await get_checkpoint(request_, engine_.store, claim_.token);
        if (!checkpoint || *checkpoint) {
            disposition = Disposition::unknown;
            result_.reason +=
                "; the key was not released because the upstream may have saved a checkpoint of partial work";
        }
    }
    result_.disposition = disposition;
    // The sequence value may be lowered only under the entity lock, which the final write releases.
    const bool no_effect = disposition == Disposition::retryable || disposition == Disposition::permanent_failure;
    if (claim_.sequence && no_effect && claim_.lease.never_expired())
        co_await timed(request_, "advance_sequence", engine_.store.execute(*claim_.sequence));
    if (claim_.unmark && disposition == Disposition::retryable)
        co_await timed(request_, "reschedule", engine_.store.execute(*claim_.unmark));

    FinalWrite write;
    switch (disposition) {
        case Disposition::complete:
        case Disposition::complete_failure:
            write = store::Complete{claim_.token, core::State::completed, std::move(response), {}};
            break;
        case Disposition::complete_unreplayable: {
            const bool no_store = std::get<core::UpstreamResponse>(outcome).storability == core::Storability::no_store;
            const auto* reason = no_store
                                     ? "the response has Cache-Control: no-store"
                                     : "the response is larger than record.body_limit, or its body could not be stored";
            write = store::Complete{claim_.token, core::State::not_replayable, nullptr, reason};
            break;
        }
        case Disposition::release: write = store::Release{claim_.token}; break;
        case Disposition::unknown:
        case Disposition::retryable:
        case Disposition::permanent_failure: write = store::MarkUnknown{claim_.token, result_.reason}; break;
    }
    co_await finalize(std::move(write), std::move(pending));
}

Task<void> Recorder::finalize(FinalWrite write, std::unique_ptr<PendingBody> pending) {
    // Release the permit before the client has the response, so that its next request is within the limit.
    claim_.scope_permit.reset();
    static constexpr std::array<std::string_view, 3> operations{"complete", "release", "mark_unknown"};
    store::StoreResult<store::WriteResult> written = store::StoreError();
    if (!pending) written = co_await timed(request_, operations[write.index()], apply_write(engine_.store, write));
    if (!written) {
        result_.write = AttemptResult::Write::deferred;
        ++request_.metrics().unrecorded;
        engine_.finalizer.retry(
            PendingWrite{std::move(write), std::move(claim_), request_.metrics(), std::move(pending)});
        co_return;
    }
    const auto* complete = std::get_if<store::Complete>(&write);
    std::shared_ptr<const core::Record> for_followers;
    if (*written == store::WriteResult::committed) {
        result_.write = AttemptResult::Write::committed;
        result_.disposition = Disposition::complete;
    } else if (*written == store::WriteResult::stale) {
        result_.write = AttemptResult::Write::superseded;
        if (complete != nullptr) log_stale_completion(request_.process, request_.metrics(), claim_.token.id);
    } else if (complete != nullptr && claim_.leader.has_followers()) {
        for_followers = completed_record(*complete);
    }
    claim_.lease.drop();
    claim_.leader.finish(for_followers);
}

Task<std::shared_ptr<const core::Record>> Recorder::find_committed() {
    auto found = co_await lookup(request_, engine_.store, claim_.token.id);
    if (!found || !*found || (*found)->state != core::State::completed) co_return nullptr;
    if ((*found)->attempt != claim_.token.attempt || (*found)->created_ms != claim_.token.created_ms) co_return nullptr;
    auto committed = std::make_shared<const core::Record>(std::move(**found));
    result_.write = AttemptResult::Write::committed;
    result_.disposition = Disposition::complete;
    claim_.lease.drop();
    claim_.leader.finish(committed);
    co_return committed;
}

Task<std::shared_ptr<const core::Record>> Recorder::find_superseding() {
    auto found = co_await lookup(request_, engine_.store, claim_.token.id);
    if (!found || !*found || (*found)->state != core::State::completed) co_return nullptr;
    // If the key was released and claimed again, the new record may belong to a different request or caller.
    const bool same_record = (*found)->created_ms == claim_.token.created_ms;
    if (!same_record && (*found)->fingerprint != fingerprint_) co_return nullptr;
    auto superseding = std::make_shared<const core::Record>(std::move(**found));
    result_.write = AttemptResult::Write::superseded;
    claim_.lease.drop();
    claim_.scope_permit.reset();
    claim_.leader.finish(superseding);
    co_return superseding;
}

std::shared_ptr<const core::Record> Recorder::completed_record(const store::Complete& write) const {
    auto completed = std::make_shared<core::Record>();
    completed->id = claim_.token.id;
    completed->route = request_.route.id();
    completed->state = write.state;
    completed->attempt = claim_.token.attempt;
    completed->fingerprint = fingerprint_;
    completed->created_ms = claim_.token.created_ms;
    completed->expires_ms = claim_.token.created_ms + request_.route.policy->ttl.count();
    completed->response = write.response;
    return completed;
}

}  // namespace oncegate::idempotency
