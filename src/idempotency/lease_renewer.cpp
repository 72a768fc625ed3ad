#include "idempotency/lease_renewer.hpp"

#include <algorithm>

namespace oncegate::idempotency {

namespace {

/// After a failed renewal: soon enough to try several times before the lease passes.
std::chrono::milliseconds retry_after(std::chrono::milliseconds lease) {
    return std::min(std::chrono::milliseconds(1000), lease / 10);
}

}  // namespace

LeaseRenewer::LeaseRenewer(const Executor& executor, store::Store& store, async::TaskSet& tasks)
    : store_(store), tasks_(tasks), wake_(executor, Clock::time_point::max()) {}

void LeaseRenewer::Guard::drop() {
    if (auto* renewer = std::exchange(renewer_, nullptr)) renewer->remove(number_);
}

LeaseRenewer::Guard LeaseRenewer::keep(const store::FencingToken& token, std::chrono::milliseconds lease,
                                       Clock::time_point claimed) {
    const auto number = ++last_number_;
    Entry entry;
    entry.token = token;
    entry.lease = lease;
    entry.since = claimed;
    entries_.emplace(number, entry);
    schedule(number, Clock::now() + lease / 3);
    return Guard(this, number);
}

void LeaseRenewer::remove(std::uint64_t number) {
    const auto at = entries_.find(number);
    if (at == entries_.end()) return;
    if (at->second.waiting) by_due_.erase(at->second.due);
    entries_.erase(at);
}

/// With a tenth of the lease to spare, for the way to the upstream's socket.
bool LeaseRenewer::is_valid(std::uint64_t number) const {
    const auto at = entries_.find(number);
    if (at == entries_.end()) return false;
    const auto& entry = at->second;
    return Clock::now() < entry.since + entry.lease - entry.lease / 10;
}

void LeaseRenewer::schedule(std::uint64_t number, Clock::time_point due) {
    auto& entry = entries_.at(number);
    entry.due = by_due_.emplace(due, number);
    entry.waiting = true;
    if (due < wake_.expiry()) wake_.cancel();
}

void LeaseRenewer::start_due() {
    const auto now = Clock::now();
    while (!by_due_.empty() && by_due_.begin()->first <= now) {
        const auto number = by_due_.begin()->second;
        by_due_.erase(by_due_.begin());
        entries_.at(number).waiting = false;
        tasks_.spawn(renew_one(number));
    }
}

Task<void> LeaseRenewer::renew_one(std::uint64_t number) {
    const auto before = entries_.find(number);
    if (before == entries_.end()) co_return;
    const store::Renew renewal{before->second.token, before->second.lease};
    const auto requested_at = Clock::now();
    const auto renewed = co_await store_.renew(renewal);

    const auto entry = entries_.find(number);
    if (entry == entries_.end()) co_return;  // the attempt ended meanwhile
    if (renewed.has_error()) {
        schedule(number, Clock::now() + retry_after(renewal.lease));
    } else if (*renewed == store::WriteResult::applied) {
        if (Clock::now() >= entry->second.since + renewal.lease) entry->second.lapsed = true;
        entry->second.since = requested_at;
        schedule(number, Clock::now() + renewal.lease / 3);
    } else {
        remove(number);  // taken over or settled: there is nothing left to keep
    }
}

Task<void> LeaseRenewer::run() {
    for (;;) {
        start_due();
        wake_.expires_at(by_due_.empty() ? Clock::time_point::max() : by_due_.begin()->first);
        // Woken early when something is due sooner; once cancelled, the next wait throws and ends the loop.
        co_await wake_.async_wait(as_result);
    }
}

}  // namespace oncegate::idempotency
