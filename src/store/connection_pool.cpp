#include "store/connection_pool.hpp"

#include <algorithm>

namespace oncegate::store {
namespace {

/// The pool grows slowly, and only while batches succeed, so that a stall of the database does not make all instances
/// open all connections.
constexpr milliseconds connect_interval{500};
/// How long an additional connection stays open after it was last needed.
constexpr std::chrono::seconds idle_connection_timeout{3};

/// A second connection is opened when a call has waited this long, because the only one may be dead.
constexpr milliseconds max_wait{100};
/// The same limit for an operation that waits behind a command or a retry, which can be slow on a healthy server.
constexpr milliseconds max_wait_for_background{20};

/// Demand depends on the number and size of the calls, and not on their duration. Otherwise, all instances would open
/// more connections whenever the server is slow. 100 overlapping calls or 6.7 MB in a second justify one connection.
constexpr std::chrono::seconds demand_period{1};
constexpr milliseconds min_demand_per_call{10};
constexpr std::chrono::nanoseconds demand_per_byte{150};
/// A call of this size is usually one of many parts of a response, so it justifies a second connection at once.
constexpr std::size_t large_call_bytes = 256U << 10;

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
    uses_connections_ = !is_open(slots_.front());
}

void ConnectionPool::record_call(std::size_t bytes, Instant now) {
    if (!uses_connections_) return;
    if (now - demand_.start >= demand_period) demand_ = {now};
    demand_.load += static_cast<std::int64_t>(bytes) * demand_per_byte;
    if (std::ranges::any_of(slots_, &Slot::is_busy)) {
        // The latency is measured only once, and is too high if the host was busy at that time.
        const auto commit = std::chrono::ceil<std::chrono::microseconds>(commit_time_.value_or(Instant::duration()));
        demand_.load += std::max<Instant::duration>(min_demand_per_call, 2 * std::min(latency_, commit));
        demand_.commit_waits += 2 * commit;
    }
    const auto demand = std::max(demand_.load, std::min<Instant::duration>(demand_.commit_waits, demand_period));
    const auto count = std::min(capacity_, 1 + static_cast<std::size_t>(demand / demand_period));
    if (count > 1) needed_until_[count] = now + idle_connection_timeout;
    if (bytes >= large_call_bytes) needed_until_[2] = now + idle_connection_timeout;
}

/// Returns the number of connections that the recent calls justify.
std::size_t ConnectionPool::needed(Instant now) {
    if (!uses_connections_) return capacity_;
    std::erase_if(needed_until_, [now](const auto& entry) { return entry.second <= now; });
    return needed_until_.empty() ? 1 : needed_until_.rbegin()->first;
}

/// Returns when another connection may be opened, given that all open ones are busy.
Instant ConnectionPool::next_growth_at(Instant now) {
    const auto open = static_cast<std::size_t>(std::ranges::count_if(slots_, is_open));
    if (may_grow_ && open < needed(now)) return next_connect_at_;
    // If the server is dead, another attempt would still be running when the timeout permits a failover.
    if (open != 1 || has_open_failed_) return never;
    return std::max(next_connect_at_, std::ranges::find_if(slots_, is_open)->overdue_at);
}

auto ConnectionPool::next_action(Instant batch_at, Instant background_at, Instant now)
    -> std::variant<Run, Open, WaitUntil> {
    auto work_at = std::min(batch_at, background_at);
    if (work_at == never) return WaitUntil{close_unneeded(now)};
    const bool is_behind_background = batch_at != never && batches_ == 0 && background_ > 0;
    const auto overdue_at = std::max(work_at, now) + (is_behind_background ? max_wait_for_background : max_wait);
    for (auto& each : slots_) {
        if (each.is_busy && is_open(each)) each.overdue_at = std::min(each.overdue_at, overdue_at);
    }

    // The first idle connection is preferred, so that the others can be closed.
    auto slot = std::ranges::find_if(slots_, [](const Slot& each) { return !each.is_busy && is_open(each); });
    bool grows = false;
    if (slot == slots_.end()) {
        const auto is_connecting = [](const Slot& each) { return each.is_busy && !is_open(each); };
        slot = std::ranges::find(slots_, false, &Slot::is_busy);
        const bool is_full = slot == slots_.end() && slots_.size() == capacity_;
        if (is_full || std::ranges::any_of(slots_, is_connecting)) return WaitUntil{never};
        grows = std::ranges::any_of(slots_, is_open);
        if (grows) work_at = std::max(work_at, next_growth_at(now));
    }
    if (work_at > now) return WaitUntil{work_at};
    if (slot == slots_.end()) {
        slots_.push_back({make_backend_()});
        slot = std::prev(slots_.end());
        slot->backend->join_pool(*slots_.front().backend);
    }
    base::require(!std::exchange(slot->is_busy, true), "a database connection can run only one call at a time");
    if (grows && !is_open(*slot)) return Open{&*slot};
    return Run{&*slot};
}

/// Returns when the next connection may become unnecessary. Busy connections do not count, because they may be dead.
Instant ConnectionPool::close_unneeded(Instant now) {
    if (!uses_connections_) return never;
    auto next = never;
    std::size_t kept = 0;
    for (auto& slot : slots_) {
        if (slot.is_busy || !is_open(slot)) continue;
        const auto idle_until = slot.idle_since + idle_connection_timeout;
        if (kept > 0 && (kept >= needed(now) || idle_until <= now)) {
            slot.backend->disconnect();
        } else if (++kept > 1) {
            next = std::min(next, idle_until);
        }
    }
    return next;
}

void ConnectionPool::close_idle() {
    for (auto& slot : slots_) {
        if (!slot.is_busy) slot.backend->disconnect();
    }
}

void ConnectionPool::end_run(Slot& slot, Instant now) {
    has_open_failed_ = false;
    if (std::exchange(slot.overdue_at, never) <= now && is_open(slot)) needed_until_[2] = now + idle_connection_timeout;
}

void ConnectionPool::release(Slot& slot, Instant now) {
    slot.is_busy = false;
    slot.idle_since = now;
    slot.overdue_at = never;
    // If this connection was lost, each idle one could lead to the same failed server and make another batch time out.
    if (!is_open(slot)) close_idle();
}

void ConnectionPool::release_opened(Slot& slot, Instant now) {
    may_grow_ = false;
    has_open_failed_ = !is_open(slot);
    next_connect_at_ = now + connect_interval;
    slot.is_busy = false;
    slot.idle_since = now;
    slot.overdue_at = never;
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
