#include "store/cache/response_cache.hpp"

#include <algorithm>
#include <boost/container/small_vector.hpp>
#include <utility>

namespace oncegate::store {
namespace {

/// Limits on how the cache is divided into shards. A record is cached only if it fits in a quarter of a shard, so a
/// small cache uses fewer shards to keep each one large enough.
constexpr std::size_t max_shards = 16;
constexpr std::size_t min_shard_bytes = 4U << 20;
/// The most entries that resize() removes while it holds the mutex of a shard.
constexpr int evictions_per_lock = 256;

/// The allocator's overhead per allocation, for its header and alignment.
constexpr std::size_t allocation_bytes = 16;
/// The size of the control block that make_shared allocates.
constexpr std::size_t control_bytes = 16;

/// Declared before a lock, so that the records that leave the cache are freed after the lock is released.
using RemovedRecords = boost::container::small_vector<std::shared_ptr<const Record>, 4>;

std::size_t shard_count(std::size_t bytes) { return std::clamp<std::size_t>(bytes / min_shard_bytes, 1, max_shards); }

std::size_t text_bytes(const std::string& text) {
    constexpr std::size_t inline_capacity = 15;
    return text.capacity() <= inline_capacity ? 0 : text.capacity() + 1 + allocation_bytes;
}

std::size_t cached_size(const core::StoredResponse& response) {
    const auto trailer_bytes = response.trailers.empty() ? 0 : response.trailers.memory_bytes() + 2 * allocation_bytes;
    return sizeof response + control_bytes + allocation_bytes + text_bytes(response.reason) +
           response.fields.memory_bytes() + 2 * allocation_bytes + trailer_bytes + text_bytes(response.body);
}

bool is_cacheable(const Record& record) {
    if (record.state == core::State::not_replayable) return true;
    return record.state == core::State::completed && record.response != nullptr;
}

}  // namespace

std::size_t cache_entry_size(const Record& record) {
    constexpr std::size_t pointer = sizeof(void*);
    // A node has two links for each of its indexes, and the hash table has up to two buckets for each node.
    constexpr std::size_t node_bytes = sizeof(ResponseCache::Entries::Entry) + 6 * pointer + allocation_bytes;
    const auto& fingerprint = record.fingerprint;
    return node_bytes + sizeof record + control_bytes + allocation_bytes + text_bytes(record.route) +
           text_bytes(record.cause.note) + text_bytes(fingerprint.spec) + text_bytes(fingerprint.credentials) +
           fingerprint.parts.capacity() * sizeof(std::uint64_t) + allocation_bytes +
           (record.response ? cached_size(*record.response) : 0);
}

ResponseCache::ResponseCache(const Bounds& bounds)
    : max_age_(bounds.max_age),
      shards_(shard_count(bounds.bytes)),
      max_bytes_(bounds.bytes),
      shard_bytes_(bounds.bytes / shards_.size()) {}

std::shared_ptr<const Record> ResponseCache::find(const RecordId& id, Instant now) {
    std::shared_ptr<const Record> removed;  // It is freed after the lock is released.
    auto& shard = shard_for(id);
    const std::lock_guard lock(shard.mutex);
    const auto* entry = shard.entries.find(id);
    if (entry == nullptr) {
        ++shard.counts.misses;
        return nullptr;
    }
    if (now >= entry->value.deadline) {
        ++shard.counts.stale;
        removed = shard.entries.remove(*entry).record;
        return nullptr;
    }
    ++shard.counts.hits;
    shard.entries.touch(*entry);
    return entry->value.record;
}

void ResponseCache::insert(std::shared_ptr<const Record> record, Instant started, Instant now) {
    if (!is_cacheable(*record) || record->now_ms == 0 || record->expires_ms <= record->now_ms) return;
    // The store rounds its time down, so up to one millisecond more has already passed.
    const auto deadline = started + std::min(max_age_, milliseconds(record->expires_ms - record->now_ms - 1));
    const auto bytes = cache_entry_size(*record);
    const auto capacity = shard_bytes_.load(std::memory_order_relaxed);
    if (deadline <= now || bytes > capacity / 4) return;
    const auto id = record->id;
    RemovedRecords removed;
    auto& shard = shard_for(id);
    const std::lock_guard lock(shard.mutex);
    if (started < shard.not_before) return;
    // After the capacity has fallen, resize() removes the excess, so that no request pays for it.
    const auto target = std::max(capacity, shard.entries.weight());
    if (const auto* entry = shard.entries.find(id)) {
        if (deadline <= entry->value.deadline) return;  // The cached entry is at least as recent.
        removed.push_back(shard.entries.remove(*entry).record);
    }
    shard.entries.insert({id, {std::move(record), deadline}, bytes}, target, [&](Cached&& evicted) {
        ++shard.counts.evictions;
        removed.push_back(std::move(evicted.record));
    });
}

bool ResponseCache::resize(std::uint64_t bytes) {
    const auto capacity = static_cast<std::size_t>(std::min<std::uint64_t>(bytes, max_bytes_)) / shards_.size();
    shard_bytes_.store(capacity, std::memory_order_relaxed);
    bool fits = true;
    for (auto& shard : shards_) {
        RemovedRecords removed;
        const std::lock_guard lock(shard.mutex);
        for (int count = 0; count < evictions_per_lock && shard.entries.weight() > capacity; ++count) {
            ++shard.counts.evictions;
            removed.push_back(shard.entries.evict().record);
        }
        fits = fits && shard.entries.weight() <= capacity;
    }
    return fits;
}

void ResponseCache::invalidate(const RecordId& id, Instant now) {
    RemovedRecords removed;
    auto& shard = shard_for(id);
    const std::lock_guard lock(shard.mutex);
    shard.not_before = std::max(shard.not_before, now);
    if (const auto* entry = shard.entries.find(id)) removed.push_back(shard.entries.remove(*entry).record);
}

ResponseCache::Counts ResponseCache::counts() const {
    Counts total;
    for (const auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        total.bytes += shard.entries.weight();
        total.records += shard.entries.size();
        total.hits += shard.counts.hits;
        total.misses += shard.counts.misses;
        total.stale += shard.counts.stale;
        total.evictions += shard.counts.evictions;
    }
    return total;
}

}  // namespace oncegate::store
