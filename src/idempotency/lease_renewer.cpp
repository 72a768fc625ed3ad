#include "idempotency/lease_renewer.hpp"

#include <algorithm>

namespace oncegate::idempotency {

namespace {

/// Returns the delay after a failed renewal. It is short enough for several retries before the lease expires.
std::chrono::milliseconds renewal_retry_delay(std::chrono::milliseconds lease) {
    return std::min(std::chrono::milliseconds(1000), lease / 10);
}

}  // namespace

LeaseRenewer::LeaseRenewer(const Executor& executor, store::Store& store, async::TaskSet& tasks)
    : store_(store), tasks_(tasks), wake_(executor, Clock::time_point::max()) {}

LeaseRenewer::Guard LeaseRenewer::keep(const store::FencingToken& token, std::chrono::milliseconds lease,
                                       Clock::time_point claimed_at) {
    const auto id = ++last_id_;
    entries_.emplace(id, Entry{token, lease, claimed_at});
    schedule(id, Clock::now() + lease / 3);
    return Guard(this, id);
}

void LeaseRenewer::remove(std::uint64_t id) {
    const auto found = entries_.find(id);
    if (found == entries_.end()) return;
    by_due_.erase({found->second.due, id});
    entries_.erase(found);
}

/// The last tenth of the lease is a safety margin for the delay between this check and the write to the upstream.
bool LeaseRenewer::is_valid(std::uint64_t id) const {
    const auto found = entries_.find(id);
    if (found == entries_.end()) return false;
    const auto& entry = found->second;
    return Clock::now() < entry.started_at + entry.lease - entry.lease / 10;
}

void LeaseRenewer::schedule(std::uint64_t id, Clock::time_point due) {
    entries_.at(id).due = due;
    by_due_.emplace(due, id);
    if (due < wake_.expiry()) wake_.cancel();
}

Task<store::StoreResult<store::WriteResult>> LeaseRenewer::renew(std::uint64_t id) {
    const auto initial = entries_.find(id);
    if (initial == entries_.end()) co_return store::WriteResult::stale;
    const store::Renew renewal{initial->second.token, initial->second.lease};
    const auto requested_at = Clock::now();
    auto renewed = co_await store_.execute(renewal);

    const auto found = entries_.find(id);
    if (found == entries_.end() || !renewed) co_return std::move(renewed);
    if (*renewed == store::WriteResult::applied) {
        auto& entry = found->second;
        if (Clock::now() >= entry.started_at + entry.lease) entry.may_have_expired = true;
        entry.started_at = std::max(entry.started_at, requested_at);
    } else {
        remove(id);  // This attempt no longer owns the key, so stop renewing its lease.
    }
    co_return std::move(renewed);
}

Task<void> LeaseRenewer::renew_and_schedule(std::uint64_t id) {
    const auto renewed = co_await renew(id);
    const auto found = entries_.find(id);
    if (found == entries_.end()) co_return;
    const auto lease = found->second.lease;
    schedule(id, Clock::now() + (renewed ? lease / 3 : renewal_retry_delay(lease)));
}

Task<void> LeaseRenewer::run() {
    for (;;) {
        const auto now = Clock::now();
        while (!by_due_.empty() && by_due_.begin()->first <= now) {
            const auto id = by_due_.begin()->second;
            by_due_.erase(by_due_.begin());
            tasks_.spawn(renew_and_schedule(id));
        }
        wake_.expires_at(by_due_.empty() ? Clock::time_point::max() : by_due_.begin()->first);
        // schedule() interrupts the wait if a renewal is due sooner. Cancelling the task makes the next wait throw.
        co_await wake_.async_wait(as_result);
    }
}

}  // namespace oncegate::idempotency
