#pragma once
// Finished records that this process read lately, so that a replay costs no query. Bounded in bytes; what
// was used least lately goes first. Asks nobody anything: CachedStore puts in what the store answered,
// poll_invalidations() tells it which records were taken away.
//
// The bound (store.cache.max_age): no record is given out later than max_age after another process was told that it is
// withdrawn. Times are this machine's monotonic clock, and expiry is the store's: what a record had left of its
// life when the store read it is counted from before the store was asked.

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

#include "store/batch_plan.hpp"
#include "store/operation.hpp"

namespace oncegate::store {

/// What an entry for this record takes in memory, allocations included.
std::size_t cached_bytes_of(const Record& record);

/// Thread-safe. The instants are handed in, so that a test can choose them.
class ResponseCache {
 public:
    using Clock = std::chrono::steady_clock;
    using Instant = Clock::time_point;

    /// A record is read from the store anew after so long, however often it is asked for. Half of the time for which
    /// the store keeps its notes: a note that becomes visible late by as much as the other half is still heard of.
    static constexpr milliseconds kept_max{30'000};
    static_assert(kept_max * 2 <= invalidation_window);

    struct Bounds {
        std::size_t bytes = 64U << 20;
        milliseconds max_age{2'000};
    };

    explicit ResponseCache(const Bounds& bounds);

    /// The record, if it may be given out at `now`, which was read before the call. Null: the store must be asked.
    std::shared_ptr<const Record> find(const RecordId& id, Instant now);

    /// Remembers what the store answered to a question put at `asked` (an instant from before it was put). Only
    /// finished records are kept, for no longer than the store would give them out, and none larger than a quarter of a
    /// shard.
    void keep(std::shared_ptr<const Record> record, Instant asked, Instant now);

    /// Takes note of an answer of Store::invalidations() to a question put at `asked`. One call at a time.
    void apply_invalidations(const Invalidations& seen, Instant asked, Instant answered);

    /// This process itself has withdrawn the record, or may have; `known`: an instant after that.
    void invalidate(const RecordId& id, Instant known);

    /// How often Store::invalidations() is to be asked: two questions in a row may fail.
    milliseconds poll_interval() const { return max_age_ / 3; }

    struct Counts {
        std::size_t bytes = 0;
        std::size_t records = 0;
        std::uint64_t hits = 0;
        std::uint64_t misses = 0;     ///< not there
        std::uint64_t stale = 0;      ///< there, but not to be given out any more
        std::uint64_t evictions = 0;  ///< for want of room
    };
    Counts counts() const;

 private:
    struct Entry {
        std::shared_ptr<const Record> record;
        Instant asked;
        Instant until;
        std::size_t bytes;
    };
    using Entries = std::list<Entry>;

    /// A withdrawal that was heard of: what was asked for before it was known is not kept.
    struct Barrier {
        std::int64_t at_ms = std::numeric_limits<std::int64_t>::min();
        Instant known;
        Instant listed;  ///< last
    };

    struct alignas(64) Shard {
        mutable std::mutex mutex;
        Entries entries;  ///< the one used last comes first
        std::unordered_map<RecordId, Entries::iterator, core::RecordIdHash> by_id;
        std::unordered_map<RecordId, Barrier, core::RecordIdHash> barriers;
        Instant not_before = Instant::min();  ///< nothing asked for earlier is kept
        Counts counts;
    };

    friend std::size_t cached_bytes_of(const Record& record);

    Shard& shard_of(const RecordId& id) { return shards_[id[31] % shards_.size()]; }
    static void take_out(Shard& shard, Entries::iterator entry, Entries& out);
    static void drop(Shard& shard, const RecordId& id, Entries& out);
    void note(const Invalidation& withdrawal, Instant answered);
    void drop_all(Instant answered);
    void forget_barriers(Instant answered);

    const milliseconds max_age_;
    std::vector<Shard> shards_;
    const std::size_t shard_bytes_;
    /// Until when records may be given out by what was heard last.
    std::atomic<Clock::rep> answers_until_ = std::numeric_limits<Clock::rep>::min();
    std::int64_t schema_version_ = 0;  ///< that and the next: heard() only
    std::int64_t heard_ms_ = 0;        ///< the store's time of the last reading
};

}  // namespace oncegate::store
