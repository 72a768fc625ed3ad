// Makes a duplicate wait for the request that has its key.

#include "idempotency/acquisition/steps.hpp"
#include "idempotency/store_call.hpp"
#include "proxy/filters/forward_auth.hpp"

namespace oncegate::idempotency::acquisition {

namespace {

using std::chrono::milliseconds;

/// The bounds of the polling interval for a key that is in flight on another instance.
constexpr milliseconds min_poll_interval{10};
constexpr milliseconds max_poll_interval{40};

/// Waits for a request that is in flight on another instance.
Task<Step> poll_store(Progress& progress) {
    Timer timer(progress.engine.executor);
    auto last_poll = base::SteadyClock::now();
    for (auto interval = min_poll_interval;; interval = std::min(interval * 2, max_poll_interval)) {
        const auto earliest = base::SteadyClock::now() + std::min(min_poll_interval, remaining_wait(progress));
        timer.expires_at(std::max(last_poll + std::min(interval, remaining_wait(progress)), earliest));
        co_await progress.engine.draining.wait(timer);
        last_poll = base::SteadyClock::now();
        auto found = co_await lookup(progress.request, progress.engine.store, progress.id);
        if (!found) co_return progress.store_unavailable();
        if (*found && (*found)->state == core::State::in_flight && remaining_wait(progress).count() > 0) continue;
        // If the record is gone or its outcome is unknown, the next round tries to claim the key again.
        if (!*found || (*found)->state == core::State::unknown) co_return DecideAgain{nullptr, true};
        co_return DecideAgain{share(std::move(*found)), true};
    }
}

}  // namespace

Task<Step> follow(Progress& progress, SingleFlight::Follower& follower) {
    if (follower.phase() == SingleFlight::Phase::running) co_return DecideAgain{follower.running_record()};
    auto wakeup = co_await follower.wait(progress.request.config().store.timeout * 2);
    // Otherwise the duplicates would wait for a stalled store one after another.
    if (std::holds_alternative<SingleFlight::StoreFailed>(wakeup)) co_return progress.store_unavailable();
    auto* record = std::get_if<RecordPtr>(&wakeup);
    co_return DecideAgain{record != nullptr ? std::move(*record) : nullptr};
}

Task<Step> perform(Progress& progress, core::Wait, core::OwnRecord record) {
    if (auto* leader = std::get_if<SingleFlight::Leader>(&progress.role)) {
        leader->mark_running(record->fingerprint);
        co_return co_await poll_store(progress);
    }
    auto& follower = std::get<SingleFlight::Follower>(progress.role);  // Without a role, the record is finished.
    if (!follower.reserve(core::InFlightRule::max_waiters))
        co_return progress.keyed.rejection(core::ProblemKind::in_flight);
    auto wakeup = co_await follower.wait(remaining_wait(progress), &progress.engine.draining);
    auto* finished = std::get_if<RecordPtr>(&wakeup);
    co_return DecideAgain{finished != nullptr ? std::move(*finished) : nullptr, true};
}

milliseconds remaining_wait(const Progress& progress) {
    if (progress.engine.draining.is_set()) return milliseconds(0);  // The client then retries on another instance.
    return std::max(std::chrono::floor<milliseconds>(progress.wait_until - base::SteadyClock::now()), milliseconds(0));
}

Task<Result<void, proxy::Rejection>> authorize_again(Progress& progress) {
    progress.stored_request.reset();  // It has the old headers of the authorization service.
    auto& request = progress.request;
    auto& keyed = progress.keyed;
    if (keyed.identity.lookup) keyed.identity.lookup->is_fresh = false;
    auto authorized = co_await proxy::authorize(request);
    if (!authorized || !request.authorization) co_return authorized;
    if (core::auth_scope_matches(progress.policy.scope, keyed.identity.scope, *request.authorization) &&
        (keyed.identity.lookup || read_verified_caller(request, keyed.identity) == keyed.fingerprint.caller))
        co_return authorized;
    auto changed =
        proxy::rejection(core::ProblemKind::in_flight,
                         "The authenticated identity changed while the request was waiting. Retry the request.");
    changed.problem.retry_after = core::InFlightRule::retry_after;
    co_return changed;
}

}  // namespace oncegate::idempotency::acquisition
