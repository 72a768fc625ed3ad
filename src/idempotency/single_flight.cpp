#include "idempotency/single_flight.hpp"

#include <algorithm>
#include <boost/asio/post.hpp>

namespace oncegate::idempotency {

/// Shared between the watcher's frame and the wake-up that may be on its way to it from another thread.
struct SingleFlight::Watch::Waiter {
    explicit Waiter(const Executor& its_executor) : executor(its_executor), shot(its_executor) {}
    Executor executor;
    async::OneShot<News> shot;
    bool has_place = false;  ///< guarded by the shard's mutex
};

namespace {

template <class Waiters>
void wake(const Waiters& waiters, const SingleFlight::News& news) {
    for (const auto& waiter : waiters) {
        boost::asio::post(waiter->executor, [waiter, news] { waiter->shot.set(news); });
    }
}

}  // namespace

void SingleFlight::Permit::running() {
    if (owner_ != nullptr) owner_->mark_running(id_);
}

bool SingleFlight::Permit::watched() const { return owner_ != nullptr && owner_->is_watched(id_); }

void SingleFlight::Permit::leave(std::shared_ptr<const core::Record> record) {
    if (auto* owner = std::exchange(owner_, nullptr)) owner->end(id_, std::move(record));
}

SingleFlight::Watch::~Watch() {
    if (waiter_) owner_->forget(id_, waiter_);
}

bool SingleFlight::Watch::take_place(std::size_t places) { return owner_->take_place(id_, waiter_, places); }

Task<std::optional<SingleFlight::News>> SingleFlight::Watch::news(std::chrono::milliseconds limit) {
    const auto waiter = waiter_;  // the wake-up may come while this frame goes away
    co_return co_await waiter->shot.get_within(limit);
}

SingleFlight::Entered SingleFlight::enter(const core::RecordId& id, const core::Fingerprint& fingerprint,
                                          const Executor& executor) {
    auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    const auto [at, fresh] = shard.entries.try_emplace(id);
    Entry& entry = at->second;
    if (fresh) {
        entry.fingerprint = fingerprint;
        return Permit(this, id);
    }
    Watch watch(this, id);
    watch.phase_ = entry.phase;
    watch.fingerprint_ = entry.fingerprint;
    watch.waiter_ = std::make_shared<Watch::Waiter>(executor);
    entry.waiters.push_back(watch.waiter_);
    return watch;
}

void SingleFlight::mark_running(const core::RecordId& id) {
    auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    const auto at = shard.entries.find(id);
    if (at == shard.entries.end() || at->second.phase == Phase::running) return;
    at->second.phase = Phase::running;
    wake(at->second.waiters, News{Phase::running, false, nullptr});
    at->second.waiters.clear();
}

bool SingleFlight::is_watched(const core::RecordId& id) const {
    const auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    const auto at = shard.entries.find(id);
    return at != shard.entries.end() && !at->second.waiters.empty();
}

void SingleFlight::end(const core::RecordId& id, std::shared_ptr<const core::Record> record) {
    auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    const auto at = shard.entries.find(id);
    if (at == shard.entries.end()) return;
    wake(at->second.waiters, News{at->second.phase, true, std::move(record)});
    shard.entries.erase(at);
}

bool SingleFlight::take_place(const core::RecordId& id, const std::shared_ptr<Watch::Waiter>& waiter,
                              std::size_t places) {
    auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    const auto at = shard.entries.find(id);
    if (at == shard.entries.end() || std::ranges::find(at->second.waiters, waiter) == at->second.waiters.end()) {
        return true;  // the news is on its way already
    }
    if (at->second.places_taken >= places) return false;
    waiter->has_place = true;
    ++at->second.places_taken;
    return true;
}

void SingleFlight::forget(const core::RecordId& id, const std::shared_ptr<Watch::Waiter>& waiter) {
    auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    const auto at = shard.entries.find(id);
    if (at == shard.entries.end() || std::erase(at->second.waiters, waiter) == 0) return;
    if (waiter->has_place) --at->second.places_taken;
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
