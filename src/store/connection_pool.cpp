#include "store/connection_pool.hpp"

#include <algorithm>

namespace oncegate::store {
namespace {

/// The pool grows slowly, and only while batches succeed, so that a stall of the database does not make all instances
/// open all connections.
constexpr milliseconds connect_interval{500};
constexpr std::chrono::seconds idle_connection_timeout{30};

/// If even the fastest commit takes this long, the server spends most of that time waiting, so batches can overlap.
constexpr milliseconds slow_commit{2};
constexpr int batches_per_slow_commit = 4;
/// With this many running operations, the server may be saturated, and smaller batches would lower its throughput.
constexpr std::size_t max_overlapping_operations = 24;

bool is_open(const ConnectionPool::Slot& slot) { return slot.backend->is_connected(); }

}  // namespace

ConnectionPool::ConnectionPool(std::size_t capacity, MakeBackend make_backend)
    : capacity_(capacity), make_backend_(std::move(make_backend)) {
    slots_.push_back({make_backend_()});
}

auto ConnectionPool::next_action(Instant work_at, Instant now) -> std::variant<Run, Open, WaitUntil> {
    // The first idle connection is preferred, so that a light load uses few connections.
    auto slot = std::ranges::find_if(slots_, [](const Slot& each) { return !each.is_busy && is_open(each); });
    bool grows = false;
    if (slot == slots_.end()) {
        const auto is_connecting = [](const Slot& each) { return each.is_busy && !is_open(each); };
        const bool is_full = slots_.size() == capacity_ && std::ranges::all_of(slots_, &Slot::is_busy);
        grows = std::ranges::any_of(slots_, is_open);
        if (is_full || std::ranges::any_of(slots_, is_connecting) || (grows && !may_grow_)) return WaitUntil{never};
        if (grows) work_at = std::max(work_at, next_connect_at_);
    }
    if (work_at > now) return WaitUntil{work_at};
    if (grows && slots_.size() < capacity_) {
        slot = slots_.insert(slots_.end(), Slot{make_backend_()});
    } else if (grows) {
        slot = std::ranges::min_element(slots_, {},
                                        [](const Slot& each) { return each.is_busy ? never : each.idle_since; });
    } else if (slot == slots_.end()) {
        slot = slots_.begin();
    }
    base::require(!std::exchange(slot->is_busy, true), "a database connection can run only one call at a time");
    if (grows && !is_open(*slot)) return Open{&*slot};
    return Run{&*slot};
}

void ConnectionPool::close_idle(Instant before) {
    for (auto& slot : slots_) {
        if (!slot.is_busy && slot.idle_since < before) slot.backend->disconnect();
    }
}

void ConnectionPool::release(Slot& slot, Instant now) {
    slot.is_busy = false;
    slot.idle_since = now;
    // If this connection was lost, each idle one could lead to the same failed server and make another batch time out.
    close_idle(is_open(slot) ? now - idle_connection_timeout : never);
}

void ConnectionPool::release_opened(Slot& slot, Instant now) {
    may_grow_ = false;
    next_connect_at_ = now + connect_interval;
    slot.is_busy = false;
    slot.idle_since = now;
    close_idle(now - idle_connection_timeout);
}

bool ConnectionPool::is_usable(const Slot& slot) const {
    return is_open(slot) || std::ranges::none_of(slots_, is_open);
}

/// Smaller batches cost the database more CPU time, so they are worthwhile only if the network causes much of the wait,
/// or if a batch has stalled. If several batches are running, the server is busy, so the next one waits longer unless
/// it is full. The constants were chosen with tests/bench/shared_database.py and citus.py.
Instant ConnectionPool::next_batch_at(bool is_full) const {
    using namespace std::chrono_literals;
    const auto nearness = 1ms / std::clamp<std::chrono::microseconds>(latency_, 100us, 1ms);
    const auto longest = is_full ? 20ms : 20ms * batches_ * batches_;
    auto delay = std::min<Instant::duration>(static_cast<int>(operations_) * nearness * 150us, longest);
    if (commit_time_ >= slow_commit && batches_ <= batches_per_slow_commit && operations_ < max_overlapping_operations)
        delay = std::min(delay, *commit_time_ / batches_per_slow_commit);
    return last_batch_at_ + delay;
}

void ConnectionPool::record_commit(std::size_t operations, Instant::duration time) {
    // The estimate rises slowly, and only with small batches, because a large one is also slow on a fast disk.
    constexpr std::size_t small_batch = 4;
    const auto previous = commit_time_.value_or(time);
    commit_time_ = std::min(time, operations <= small_batch ? previous + previous / 64 : previous);
}

void ConnectionPool::start_batch(std::size_t operations, Instant now) {
    ++batches_;
    operations_ += operations;
    last_batch_at_ = now;
    latency_ = std::chrono::microseconds::max();
    for (const auto& slot : slots_) {
        if (is_open(slot)) latency_ = std::min(latency_, slot.backend->latency());
    }
}

void ConnectionPool::end_batch(std::size_t operations, const Slot& slot) {
    --batches_;
    operations_ -= operations;
    may_grow_ = may_grow_ || is_open(slot);
}

}  // namespace oncegate::store
