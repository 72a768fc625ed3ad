#pragma once
// An LRU cache of finished records, limited in bytes, that lets replays skip the database. It performs no I/O.
//
// An entry expires store.cache.max_age after its read began. A read that begins after a deletion cannot find the
// record, so no record is returned more than max_age after another process deleted it. An entry also expires with its
// record: the remaining TTL, as measured by the store's clock, is counted from the start of the read. All instants use
// the local monotonic clock.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <vector>

#include "base/clock.hpp"
#include "base/lru_cache.hpp"
#include "store/operation.hpp"

namespace oncegate::store {

/// Returns the estimated memory use of a cache entry for `record`, in bytes, including allocator overhead.
std::size_t cache_entry_size(const Record& record);

/// A thread-safe, sharded LRU cache of finished records. Callers pass in the current time so that tests can control it.
class ResponseCache {
 public:
    using Clock = base::SteadyClock;
    using Instant = Clock::time_point;

    struct Bounds {
        std::size_t bytes = 64U << 20;
        milliseconds max_age{2'000};
    };

    explicit ResponseCache(const Bounds& bounds);

    /// Returns the cached record if it is valid at `now`. Returns null if the caller must query the store.
    std::shared_ptr<const Record> find(const RecordId& id, Instant now);

    /// Caches the result of a read that began no earlier than `started`. Ignores records that are unfinished, expired
    /// or larger than a quarter of a shard.
    void insert(std::shared_ptr<const Record> record, Instant started, Instant now);

    /// Removes a record that this process deleted or may have deleted. `now` must be after the deletion.
    void invalidate(const RecordId& id, Instant now);

    /// Sets the capacity to `bytes`, but at most to Bounds::bytes, and evicts a limited number of the least recently
    /// used entries. Returns false if the cache is still too large; the caller should then repeat the call.
    bool resize(std::uint64_t bytes);

    struct Counts {
        std::size_t bytes = 0;
        std::size_t records = 0;
        std::uint64_t hits = 0;
        std::uint64_t misses = 0;     ///< Lookups that found no entry.
        std::uint64_t stale = 0;      ///< Lookups that found an entry that was no longer valid.
        std::uint64_t evictions = 0;  ///< Entries removed to stay within the size limit.
    };
    Counts counts() const;

 private:
    struct Cached {
        std::shared_ptr<const Record> record;
        Instant deadline;
    };
    using Entries = base::LruCache<RecordId, Cached, core::RecordIdHash>;

    struct alignas(64) Shard {
        mutable std::mutex mutex;
        Entries entries;                      ///< The weight of an entry is its cache_entry_size().
        Instant not_before = Instant::min();  ///< The last deletion; an earlier read may have found that record.
        Counts counts;                        ///< Without `bytes` and `records`, which `entries` has.
    };

    friend std::size_t cache_entry_size(const Record& record);

    Shard& shard_for(const RecordId& id) { return shards_[id[31] % shards_.size()]; }

    const milliseconds max_age_;
    std::vector<Shard> shards_;
    const std::size_t max_bytes_;
    std::atomic<std::size_t> shard_bytes_;  ///< The current capacity of each shard.
};

}  // namespace oncegate::store
