#include "idempotency/execute.hpp"

#include "core/record/attempt_token.hpp"
#include "proxy/attempt.hpp"

namespace oncegate::idempotency {

namespace {

using Clock = std::chrono::steady_clock;

constexpr std::string_view lease_passed = "a lease passed before its request could be sent; nothing was sent";
constexpr std::string_view no_recovery_point =
    "the store could not say how far an earlier attempt had come; nothing was sent";

/// Where the lease may have passed the store has the last word: it renews what nobody has taken. But for messages that
/// have an order: their turn passes with the lease, and a newer one may have been delivered meanwhile.
Task<bool> still_held(const proxy::RequestContext& request, const ActiveClaim& held) {
    if (held.delivered) co_return held.lease.never_lapsed();
    if (held.lease.stands()) co_return true;
    const auto lease = request.route.policy->lease;
    const store::Renew renewal{held.hold, lease};
    const auto asked = Clock::now();
    const auto renewed = co_await request.worker.store->renew(renewal);
    if (renewed.has_error() || *renewed != store::WriteResult::applied) co_return false;
    co_return Clock::now() < asked + lease - lease / 10;
}

void name_attempt(http::RequestHead& head, const core::Policy& policy, const store::FencingToken& hold) {
    if (hold.attempt > 1) head.fields.set("Idempotency-Attempt", std::to_string(hold.attempt));
    if (!policy.expose_token) return;
    head.fields.set("Idempotency-Token", core::attempt_token(hold.id, hold.owner, hold.attempt));
}

/// Only who has a token can have recorded how far it came.
bool may_have_come_far(const core::Policy& policy, const store::FencingToken& hold) {
    return policy.expose_token && hold.attempt > 1;
}

/// Tells the upstream how far an earlier attempt came. False when the store cannot say: an upstream that is not told
/// would begin from the start, and repeat what it has done.
Task<bool> add_recovery_point(const proxy::RequestContext& request, const ActiveClaim& held, http::RequestHead& head) {
    store::GetCheckpoint wanted;
    wanted.id = held.hold.id;
    wanted.created_ms = held.created_ms;
    const auto point = co_await request.worker.store->execute(wanted);
    if (point.has_error()) {
        request.worker.shared.log.limited("store", point.error().detail);
        co_return false;
    }
    if (*point) head.fields.set("Idempotency-Recovery-Point", (*point)->name);
    co_return true;
}

Task<void> run(proxy::RequestContext& request, const RequestIdentity& ticket, proxy::Attempt& attempt, ActiveClaim held,
               Outgoing message, AttemptResult& ending) {
    proxy::Reached<http::ResponseHead> answer = core::Failure{core::Failure::Cause::unreachable, 0};
    std::string_view obstacle;
    const auto& policy = *request.route.policy;
    name_attempt(message.head, policy, held.hold);
    bool informed = true;
    if (may_have_come_far(policy, held.hold)) informed = co_await add_recovery_point(request, held, message.head);
    if (informed) {
        const telemetry::ScopedTimer watch(request.report.upstream);
        const bool connected = co_await attempt.connect();
        // A connection can be long in coming, and this process can have been stopped or cut off from the store
        // meanwhile: the key may be in other hands.
        bool ours = false;
        if (connected) ours = co_await still_held(request, held);
        if (connected && !ours) obstacle = lease_passed;
        if (ours) {
            answer = co_await attempt.forward(std::move(message.head), message.framing, message.body,
                                              std::move(message.trailers));
        }
    } else {
        obstacle = no_recovery_point;
    }
    Recorder recording(request, ticket, std::move(held));
    if (!obstacle.empty()) {
        co_await recording.settle_as_unsent(obstacle);
    } else {
        request.note_upstream_answer();
        if (answer.has_error()) {
            co_await recording.broken_off(answer.error());
        } else {
            co_await recording.deliver(attempt, std::move(*answer));
        }
    }
    ending = recording.ending();
}

}  // namespace

Task<AttemptResult> attempt_held(proxy::RequestContext& request, const RequestIdentity& ticket, ActiveClaim held,
                                 Outgoing message) {
    proxy::Attempt attempt(request);
    AttemptResult ending;
    co_await proxy::joined(attempt, run(request, ticket, attempt, std::move(held), std::move(message), ending));
    co_return ending;
}

}  // namespace oncegate::idempotency
