#include "core/record/retry_schedule.hpp"

#include <algorithm>
#include <cstdlib>

namespace oncegate::core {

namespace {

/// A record in flight is looked at again when its lease would have passed, and in between: it may have become unknown.
constexpr milliseconds longest_look{60'000};

/// Twice as long each time, or what the upstream asks for, up to the longest.
milliseconds pause_after(const CompleterRule& rule, std::uint32_t attempts, milliseconds asked) {
    auto pause = rule.backoff_first;
    for (std::uint32_t n = 1; n < attempts && pause < rule.backoff_longest; ++n) pause *= 2;
    return std::min(std::max(pause, asked), rule.backoff_longest);
}

RetryDecision another_try(const CompleterRule& rule, std::uint32_t attempts, milliseconds asked) {
    if (attempts >= rule.attempts) return {RetryDecision::Kind::give_up, {}};
    return {RetryDecision::Kind::again, pause_after(rule, attempts, asked)};
}

}  // namespace

DueAction when_due(const Record* standing, std::int64_t created_ms) {
    if (standing == nullptr || standing->created_ms != created_ms) return {DueAction::Kind::drop, {}};
    switch (standing->state) {
        case State::unknown: return {DueAction::Kind::send, {}};
        case State::in_flight: {
            const milliseconds left(standing->lease_until_ms - standing->now_ms);
            return {DueAction::Kind::wait, std::clamp(left, milliseconds(1), longest_look)};
        }
        case State::completed:
        case State::not_replayable:
        case State::tombstone: return {DueAction::Kind::drop, {}};
    }
    std::abort();
}

std::uint32_t own_attempts(const Policy& policy, std::uint32_t taken, std::uint32_t attempt) {
    // A message's first attempt is the proxy's, made when it came; any other request's is its client's.
    if (policy.delivery == Delivery::async) return std::min(taken + 1, attempt);
    return std::min(taken, attempt - 1);
}

RetryDecision after_attempt(const Policy& policy, Disposition verdict, std::uint32_t attempts, milliseconds asked) {
    switch (verdict) {
        case Disposition::complete:
        case Disposition::complete_unreplayable:
        case Disposition::complete_failure:
        case Disposition::release: return {RetryDecision::Kind::done, {}};
        case Disposition::permanent_failure: return {RetryDecision::Kind::give_up, {}};
        case Disposition::retryable: return another_try(*policy.completer, attempts, asked);
        case Disposition::unknown:
            if (sends_once(policy)) return {RetryDecision::Kind::give_up, {}};
            return another_try(*policy.completer, attempts, asked);
    }
    std::abort();
}

}  // namespace oncegate::core
