#include "idempotency/single_flight.hpp"

#include <algorithm>
#include <boost/asio/post.hpp>

namespace oncegate::idempotency {

void SingleFlight::Entry::notify(const Wakeup& wakeup) {
    for (auto& waiter : waiters) {
        const auto executor = waiter->executor;
        asio::post(executor, [follower = std::move(waiter), wakeup] { follower->result.set(wakeup); });
    }
    waiters.clear();
}

void SingleFlight::Leader::mark_running(const core::Fingerprint& fingerprint) {
    if (shard_ == nullptr) return;
    const std::lock_guard lock(shard_->mutex);
    auto& entry = shard_->entries.at(id_);
    entry.fingerprint = fingerprint;
    if (std::exchange(entry.phase, Phase::running) != Phase::running) entry.notify(NowRunning());
}

bool SingleFlight::Leader::has_followers() const {
    if (shard_ == nullptr) return false;
    const std::lock_guard lock(shard_->mutex);
    return !shard_->entries.at(id_).waiters.empty();
}

void SingleFlight::Leader::leave(const Wakeup& wakeup) {
    auto* shard = std::exchange(shard_, nullptr);
    if (shard == nullptr) return;
    const std::lock_guard lock(shard->mutex);
    shard->entries.extract(id_).mapped().notify(wakeup);
}

SingleFlight::Follower::~Follower() {
    if (!waiter_) return;
    const std::lock_guard lock(shard_.mutex);
    if (const auto entry = shard_.entries.find(id_); entry != shard_.entries.end())
        std::erase(entry->second.waiters, waiter_);
}

SingleFlight::RecordPtr SingleFlight::Follower::running_record() const {
    auto record = std::make_shared<core::Record>();
    record->is_local = true;
    record->state = core::State::in_flight;
    record->fingerprint = waiter_->fingerprint;
    return record;
}

bool SingleFlight::Follower::reserve(std::size_t limit) {
    const std::lock_guard lock(shard_.mutex);
    const auto entry = shard_.entries.find(id_);
    const bool already_notified =
        entry == shard_.entries.end() || !std::ranges::contains(entry->second.waiters, waiter_);
    if (already_notified) return true;
    waiter_->reserved = std::cmp_less(std::ranges::count_if(entry->second.waiters, &Waiter::reserved), limit);
    return waiter_->reserved;
}

Task<SingleFlight::Wakeup> SingleFlight::Follower::wait(std::chrono::milliseconds timeout, async::Event* interrupt) {
    auto wakeup = co_await waiter_->result.get_within(timeout, interrupt);
    co_return std::move(wakeup).value_or(TimedOut());
}

std::variant<SingleFlight::Leader, SingleFlight::Follower> SingleFlight::join(const core::RecordId& id,
                                                                              const Executor& executor) {
    auto& shard = shards_[id.back() % shards_.size()];
    const std::lock_guard lock(shard.mutex);
    const auto [position, inserted] = shard.entries.try_emplace(id);
    auto& entry = position->second;
    if (inserted) return Leader(shard, id);
    entry.waiters.push_back(std::make_shared<Waiter>(executor, entry.phase, entry.fingerprint));
    return Follower(shard, id, entry.waiters.back());
}

std::size_t SingleFlight::size() const {
    std::size_t total = 0;
    for (const auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        total += shard.entries.size();
    }
    return total;
}

}  // namespace oncegate::idempotency
