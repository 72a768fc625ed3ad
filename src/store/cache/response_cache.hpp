#pragma once
// An LRU cache of finished records, limited in bytes, that lets replays skip the database. It performs no I/O:
// CachedStore inserts records and poll_invalidations() removes deleted ones.
//
// The cache never returns a record more than store.cache.max_age after another process deleted it. All instants use the
// local monotonic clock. An entry expires no later than its record: the remaining TTL, as measured by the store's
// clock, is counted from the start of the read.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <list>
#include <memory>
#include <mutex>
#include <unordered_map>
#include <vector>

#include "base/clock.hpp"
#include "store/batch_plan.hpp"
#include "store/operation.hpp"

namespace oncegate::store {

/// Returns the estimated memory use of a cache entry for `record`, in bytes, including allocator overhead.
std::size_t cache_entry_size(const Record& record);

/// A thread-safe, sharded LRU cache of finished records. Callers pass in the current time so that tests can control it.
class ResponseCache {
 public:
    using Clock = base::SteadyClock;
    using Instant = Clock::time_point;

    /// The time after which even a frequently used record is read from the store again. The store retains deletion
    /// notices for twice as long (invalidation_window), so the cache still sees a notice whose commit was delayed.
    static constexpr milliseconds max_entry_age{30'000};
    static_assert(max_entry_age * 2 <= invalidation_window);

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

    /// Applies the result of a PollInvalidations command that ran from `started` to `finished`. Calls to this
    /// function must not overlap.
    void apply_invalidations(const Invalidations& poll, Instant started, Instant finished);

    /// Removes a record that this process deleted or may have deleted. `invalidated_at` must be after the deletion.
    void invalidate(const RecordId& id, Instant invalidated_at);

    /// Sets the capacity to `bytes`, but at most to Bounds::bytes, and evicts a limited number of the least recently
    /// used entries. Returns false if the cache is still too large; the caller should then repeat the call.
    bool resize(std::uint64_t bytes);

    /// Returns how often to poll the store for deleted records. The cache stops serving records if no poll succeeds for
    /// max_age, so the interval allows three polls in that time.
    milliseconds poll_interval() const { return max_age_ / 3; }

    struct Counts {
        std::size_t bytes = 0;
        std::size_t records = 0;
        std::uint64_t hits = 0;
        std::uint64_t misses = 0;     ///< lookups that found no entry
        std::uint64_t stale = 0;      ///< lookups that found an entry that was no longer valid
        std::uint64_t evictions = 0;  ///< entries removed to stay within the size limit
    };
    Counts counts() const;

 private:
    struct Entry {
        std::shared_ptr<const Record> record;
        Instant started;
        Instant deadline;
        std::size_t bytes;
    };
    using Entries = std::list<Entry>;

    /// Prevents a read that started before an invalidation from caching the deleted record again.
    struct Barrier {
        std::int64_t at_ms = std::numeric_limits<std::int64_t>::min();
        Instant invalidated_at;
        Instant listed;  ///< when the invalidation was last reported
    };

    struct alignas(64) Shard {
        mutable std::mutex mutex;
        Entries entries;  ///< most recently used first
        std::unordered_map<RecordId, Entries::iterator, core::RecordIdHash> by_id;
        std::unordered_map<RecordId, Barrier, core::RecordIdHash> barriers;
        Instant not_before = Instant::min();  ///< reads that started earlier are not cached
        Counts counts;
    };

    friend std::size_t cache_entry_size(const Record& record);

    Shard& shard_for(const RecordId& id) { return shards_[id[31] % shards_.size()]; }
    static void remove_entry(Shard& shard, Entries::iterator entry, Entries& out);
    static void drop(Shard& shard, const RecordId& id, Entries& out);
    void apply_invalidation(const Invalidation& invalidation, Instant finished);
    void drop_all(Instant finished);
    void prune_barriers(Instant finished);

    const milliseconds max_age_;
    std::vector<Shard> shards_;
    const std::size_t max_bytes_;
    std::atomic<std::size_t> shard_bytes_;  ///< The current capacity of each shard.
    /// The start of the last successful poll plus max_age. After this time, find() returns no records.
    std::atomic<Clock::rep> valid_until_ = std::numeric_limits<Clock::rep>::min();
    std::int64_t schema_version_ = 0;  ///< used only by apply_invalidations()
    std::int64_t last_poll_ms_ = 0;    ///< the store's time at the last poll; used only by apply_invalidations()
};

}  // namespace oncegate::store
