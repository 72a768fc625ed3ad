#include "core/record/decide.hpp"

#include "base/result.hpp"
#include "core/delivery/retry_schedule.hpp"
#include "core/record/cause.hpp"

namespace oncegate::core {

namespace {

/// A gateway can time out or return an error while the handler is still running, so a probe could find a pending
/// result. A closed connection usually means that the upstream has crashed.
bool may_be_running(const AskRule& rule, const Record& record) {
    const milliseconds age(std::max<std::int64_t>(record.now_ms - record.lease_until_ms, 0));
    return age < rule.not_done_after && (record.cause.is_timeout() || record.cause.is_response());
}

Action decide_unknown(const Policy& policy, const Record& record) {
    switch (policy.unknown_outcome) {
        case UnknownOutcomeRule::hold: return Reject{ProblemKind::outcome_unknown};
        case UnknownOutcomeRule::ask:
            if (may_be_running(policy.ask, record)) return Reject{ProblemKind::outcome_unknown};
            return Probe{};
        case UnknownOutcomeRule::retry:
            if (sends_once(policy, record.fingerprint)) return Reject{ProblemKind::outcome_unknown};
            return TakeOver{};
        case UnknownOutcomeRule::fail: return RecordFailure{};
    }
    base::fatal_error("invalid enumerator");
}

}  // namespace

milliseconds longest_wait(const Policy& policy) {
    if (policy.in_flight.action != InFlightRule::Action::wait) return milliseconds(0);
    return policy.receipts ? policy.lease + policy.in_flight.wait : policy.in_flight.wait;
}

Action decide(const Policy& policy, const OwnRecord& record, bool may_wait) {
    // With asynchronous delivery, a duplicate does not wait for the delivery of the original.
    if (policy.delivery == Delivery::async) return Accept{};
    switch (record->state) {
        case State::in_flight:
            if (may_wait && policy.in_flight.action == InFlightRule::Action::wait) return Wait{};
            return Reject{ProblemKind::in_flight};
        case State::unknown: return decide_unknown(policy, *record);
        case State::completed: return Replay{};
        case State::not_replayable: return Reject{ProblemKind::not_replayable};
        case State::tombstone: break;
    }
    base::fatal_error("the state of the record allows no decision");
}

bool occupies_key(const Policy& policy, const Record& record) {
    return record.state != State::tombstone || policy.after_ttl == AfterTtl::reject;
}

}  // namespace oncegate::core
