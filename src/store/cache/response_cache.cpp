// Proof that the cache never returns a record more than max_age after its deletion was committed.
//
// Suppose a deletion commits at time w, and entry E holds a copy of the record from a read that started at a < w.
// find() returns E at time t only if a successful invalidation poll started at some p with t < p + max_age.
//  - If p <= w, then t < w + max_age, which is the bound.
//  - If p > w, then find() cannot return E:
//    1. The poll lists the invalidation unless it has left invalidation_window. E expires max_entry_age after a, and
//       apply_invalidations() clears the cache if the store's clock advances by more than the rest of the window
//       between two polls. An invalidation is therefore missed only if it becomes visible more than max_entry_age
//       after its timestamp. Even then, E expires max_entry_age after a.
//    2. apply_invalidations() removes E under the shard lock before it advances valid_until_. find() loads valid_until_
//       before it takes that lock, so a call that relies on this poll also sees the removal.
//    3. E cannot be inserted afterwards. The invalidation leaves a barrier that rejects reads started before the poll
//       finished, and a < w < p. The barrier remains until E would have expired.
//
// The order in find() is essential. If it loaded valid_until_ after the lookup, it could validate an entry with the
// same poll that had just removed it.

#include "store/cache/response_cache.hpp"

#include <algorithm>
#include <utility>

namespace oncegate::store {
namespace {

/// Limits on how the cache is divided into shards. A record is cached only if it fits in a quarter of a shard, so a
/// small cache uses fewer shards to keep each one large enough.
constexpr std::size_t shards_max = 16;
constexpr std::size_t shard_bytes_min = 4U << 20;
/// The most entries that resize() removes while it holds the mutex of a shard.
constexpr int evictions_per_lock = 256;

/// The allocator's overhead per allocation, for its header and alignment.
constexpr std::size_t allocation_bytes = 16;
/// The size of the control block that make_shared allocates.
constexpr std::size_t control_bytes = 16;

std::size_t shard_count(std::size_t bytes) { return std::clamp<std::size_t>(bytes / shard_bytes_min, 1, shards_max); }

std::size_t text_bytes(const std::string& text) {
    constexpr std::size_t inline_capacity = 15;
    return text.capacity() <= inline_capacity ? 0 : text.capacity() + 1 + allocation_bytes;
}

std::size_t cached_size(const core::StoredResponse& response) {
    const auto trailer_bytes = response.trailers.empty() ? 0 : response.trailers.memory_bytes() + 2 * allocation_bytes;
    return sizeof response + control_bytes + allocation_bytes + text_bytes(response.reason) +
           response.fields.memory_bytes() + 2 * allocation_bytes + trailer_bytes + text_bytes(response.body);
}

bool is_finished(const Record& record) {
    if (record.state == core::State::not_replayable) return true;
    return record.state == core::State::completed && record.response != nullptr;
}

}  // namespace

std::size_t cache_entry_size(const Record& record) {
    constexpr std::size_t pointer = sizeof(void*);
    constexpr std::size_t list_node_bytes = sizeof(ResponseCache::Entry) + 2 * pointer + allocation_bytes;
    constexpr std::size_t map_node_bytes =
        sizeof(RecordId) + sizeof(ResponseCache::Entries::iterator) + pointer + allocation_bytes + 2 * pointer;
    const auto& fingerprint = record.fingerprint;
    return list_node_bytes + map_node_bytes + sizeof record + control_bytes + allocation_bytes +
           text_bytes(record.route) + text_bytes(record.reason) + text_bytes(fingerprint.spec) +
           text_bytes(fingerprint.credentials) + fingerprint.parts.capacity() * sizeof(std::uint64_t) +
           allocation_bytes + (record.response ? cached_size(*record.response) : 0);
}

ResponseCache::ResponseCache(const Bounds& bounds)
    : max_age_(bounds.max_age),
      shards_(shard_count(bounds.bytes)),
      max_bytes_(bounds.bytes),
      shard_bytes_(bounds.bytes / shards_.size()) {}

std::shared_ptr<const Record> ResponseCache::find(const RecordId& id, Instant now) {
    const auto deadline = valid_until_.load(std::memory_order_acquire);
    const bool poll_is_recent = now.time_since_epoch().count() < deadline;
    Entries removed;  // destroyed after the lock is released
    auto& shard = shard_for(id);
    const std::lock_guard lock(shard.mutex);
    const auto found = shard.by_id.find(id);
    if (found == shard.by_id.end()) {
        ++shard.counts.misses;
        return nullptr;
    }
    const auto entry = found->second;
    if (!poll_is_recent || now >= entry->deadline) {
        ++shard.counts.stale;
        if (now >= entry->deadline) remove_entry(shard, entry, removed);
        return nullptr;
    }
    ++shard.counts.hits;
    if (entry != shard.entries.begin()) shard.entries.splice(shard.entries.begin(), shard.entries, entry);
    return entry->record;
}

void ResponseCache::insert(std::shared_ptr<const Record> record, Instant started, Instant now) {
    if (!is_finished(*record) || record->now_ms == 0 || record->expires_ms <= record->now_ms) return;
    const auto deadline = started + std::min(max_entry_age, milliseconds(record->expires_ms - record->now_ms));
    const auto bytes = cache_entry_size(*record);
    const auto capacity = shard_bytes_.load(std::memory_order_relaxed);
    if (deadline <= now || bytes > capacity / 4) return;
    const auto id = record->id;
    Entries node;
    node.push_back(Entry{std::move(record), started, deadline, bytes});
    Entries removed;
    auto& shard = shard_for(id);
    const std::lock_guard lock(shard.mutex);
    if (started < shard.not_before) return;
    const auto barrier = shard.barriers.find(id);
    if (barrier != shard.barriers.end() && started < barrier->second.invalidated_at) return;
    // After the capacity has fallen, resize() removes the excess, so that no request pays for it.
    const auto target = std::max(capacity, shard.counts.bytes);
    const auto [position, is_new] = shard.by_id.try_emplace(id, node.begin());
    if (!is_new) {
        if (started <= position->second->started) return;  // The cached entry is at least as recent.
        shard.counts.bytes -= position->second->bytes;
        --shard.counts.records;
        removed.splice(removed.begin(), shard.entries, position->second);
        position->second = node.begin();
    }
    shard.entries.splice(shard.entries.begin(), node);
    shard.counts.bytes += bytes;
    ++shard.counts.records;
    while (shard.counts.bytes > target) {
        ++shard.counts.evictions;
        remove_entry(shard, std::prev(shard.entries.end()), removed);
    }
}

bool ResponseCache::resize(std::uint64_t bytes) {
    const auto capacity = static_cast<std::size_t>(std::min<std::uint64_t>(bytes, max_bytes_)) / shards_.size();
    shard_bytes_.store(capacity, std::memory_order_relaxed);
    bool fits = true;
    for (auto& shard : shards_) {
        Entries removed;
        const std::lock_guard lock(shard.mutex);
        for (int count = 0; count < evictions_per_lock && shard.counts.bytes > capacity; ++count) {
            ++shard.counts.evictions;
            remove_entry(shard, std::prev(shard.entries.end()), removed);
        }
        fits = fits && shard.counts.bytes <= capacity;
    }
    return fits;
}

void ResponseCache::apply_invalidations(const Invalidations& poll, Instant started, Instant finished) {
    const bool migrated = poll.schema_version != std::exchange(schema_version_, poll.schema_version);
    // If two polls are too far apart, an invalidation may have expired unseen, so the whole cache must be cleared. The
    // gap is measured on the store's clock, which also reveals a suspended host or a forward jump of that clock.
    const auto last_ms = std::exchange(last_poll_ms_, poll.now_ms);
    const bool missed_window = poll.now_ms - last_ms > (invalidation_window - max_entry_age).count();
    if (migrated || missed_window || poll.too_many) drop_all(finished);
    for (const auto& invalidation : poll.listed) apply_invalidation(invalidation, finished);
    prune_barriers(finished);
    valid_until_.store((started + max_age_).time_since_epoch().count(), std::memory_order_release);
}

void ResponseCache::invalidate(const RecordId& id, Instant invalidated_at) {
    Entries removed;
    auto& shard = shard_for(id);
    const std::lock_guard lock(shard.mutex);
    auto& barrier = shard.barriers[id];
    barrier.invalidated_at = invalidated_at;
    barrier.listed = invalidated_at;
    drop(shard, id, removed);
}

ResponseCache::Counts ResponseCache::counts() const {
    Counts total;
    for (const auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        total.bytes += shard.counts.bytes;
        total.records += shard.counts.records;
        total.hits += shard.counts.hits;
        total.misses += shard.counts.misses;
        total.stale += shard.counts.stale;
        total.evictions += shard.counts.evictions;
    }
    return total;
}

/// Moves `entry` from the shard to `out`. The caller must hold the shard's mutex.
void ResponseCache::remove_entry(Shard& shard, Entries::iterator entry, Entries& out) {
    shard.counts.bytes -= entry->bytes;
    --shard.counts.records;
    shard.by_id.erase(entry->record->id);
    out.splice(out.begin(), shard.entries, entry);
}

/// Moves the entry for `id`, if any, to `out`. The caller must hold the shard's mutex.
void ResponseCache::drop(Shard& shard, const RecordId& id, Entries& out) {
    const auto found = shard.by_id.find(id);
    if (found != shard.by_id.end()) remove_entry(shard, found->second, out);
}

/// Removes a deleted record from the cache. Consecutive polls report the same invalidation, but only the first report
/// removes the entry, because any entry cached since then was read after the deletion.
void ResponseCache::apply_invalidation(const Invalidation& invalidation, Instant finished) {
    Entries removed;
    auto& shard = shard_for(invalidation.id);
    const std::lock_guard lock(shard.mutex);
    auto& barrier = shard.barriers[invalidation.id];
    barrier.listed = finished;
    if (barrier.at_ms == invalidation.at_ms) return;
    barrier.at_ms = invalidation.at_ms;
    barrier.invalidated_at = finished;
    drop(shard, invalidation.id, removed);
}

void ResponseCache::drop_all(Instant finished) {
    for (auto& shard : shards_) {
        Entries removed;
        const std::lock_guard lock(shard.mutex);
        removed.swap(shard.entries);
        shard.by_id.clear();
        shard.barriers.clear();
        shard.not_before = finished;
        shard.counts.bytes = 0;
        shard.counts.records = 0;
    }
}

/// Removes old barriers, the markers that stop a slow read from caching a deleted record. A barrier is unnecessary once
/// its invalidation has not been reported for max_entry_age, because any earlier read is then too old to be served.
void ResponseCache::prune_barriers(Instant finished) {
    for (auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        std::erase_if(shard.barriers, [&](const auto& item) { return item.second.listed + max_entry_age < finished; });
    }
}

}  // namespace oncegate::store
