#include "idempotency/duplicate_detector.hpp"

#include <utility>

namespace oncegate::idempotency {

namespace {

/// Each entry uses about 150 bytes.
constexpr std::size_t max_entries_per_shard = 4096;

}  // namespace

std::optional<core::RecordId> DuplicateDetector::detect(const base::Digest& digest, const core::RecordId& id,
                                                        std::chrono::milliseconds window, Clock::time_point now) {
    auto& shard = shards_[digest[31] % shards_.size()];
    const std::lock_guard lock(shard.mutex);
    const auto [position, inserted] = shard.entries.try_emplace(digest, Entry{id, now});
    if (inserted) {
        shard.order.push_back(digest);
        if (shard.order.size() > max_entries_per_shard) {
            shard.entries.erase(shard.order.front());
            shard.order.pop_front();
        }
        return std::nullopt;
    }
    const Entry previous = std::exchange(position->second, Entry{id, now});
    const bool suspected = previous.id != id && now - previous.time <= window;
    return suspected ? std::optional(previous.id) : std::nullopt;
}

}  // namespace oncegate::idempotency
