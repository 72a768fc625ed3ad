#pragma once
// Limits the number of concurrent operations per key across threads, without queueing.

#include <array>
#include <cstdint>
#include <memory>
#include <mutex>
#include <unordered_map>

namespace oncegate::async {

/// Counts the permits of each key. A key without permits uses no memory. Thread-safe; must outlive its permits.
class KeyedLimiter {
    struct Shard {
        std::mutex mutex;
        std::unordered_map<std::uint64_t, std::size_t> counts;
    };
    struct Release {
        std::uint64_t key;
        void operator()(Shard* shard) const {
            const std::lock_guard lock(shard->mutex);
            if (--shard->counts[key] == 0) shard->counts.erase(key);
        }
    };

 public:
    /// Counts towards the limit until it is reset or destroyed.
    using Permit = std::unique_ptr<Shard, Release>;

    /// Returns a permit, or null if `key` already has `limit` permits. `limit` must be at least 1.
    Permit try_acquire(std::uint64_t key, std::size_t limit) {
        auto& shard = shards_[key % shards_.size()];
        const std::lock_guard lock(shard.mutex);
        auto& count = shard.counts[key];
        if (count >= limit) return nullptr;
        ++count;
        return Permit(&shard, Release{key});
    }

 private:
    std::array<Shard, 32> shards_;
};

}  // namespace oncegate::async
