#pragma once
// Detects requests that differ from a recent request only in their key (`suspect_window`). This usually means that a
// client generates a new key for each retry. Such requests are reported but never rejected. Detection is per process.

#include <array>
#include <chrono>
#include <deque>
#include <mutex>
#include <optional>
#include <unordered_map>

#include "base/clock.hpp"
#include "core/record/record.hpp"

namespace oncegate::idempotency {

/// A bounded table of recent request digests, shared by all workers. Evicts the oldest entries when full. Thread-safe.
class DuplicateDetector {
 public:
    using Clock = base::SteadyClock;

    /// Registers the new record `id` under `digest`, a hash of the request's scope and fingerprint. Returns the ID of a
    /// different record that was registered with the same digest within the last `window`, or nullopt.
    std::optional<core::RecordId> detect(const base::Digest& digest, const core::RecordId& id,
                                         std::chrono::milliseconds window, Clock::time_point now = Clock::now());

 private:
    struct Entry {
        core::RecordId id{};
        Clock::time_point time;
    };
    struct Shard {
        std::mutex mutex;
        std::unordered_map<base::Digest, Entry, core::RecordIdHash> entries;
        std::deque<base::Digest> order;  ///< Insertion order, for eviction.
    };

    std::array<Shard, 16> shards_;
};

}  // namespace oncegate::idempotency
