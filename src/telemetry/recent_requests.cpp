#include "telemetry/recent_requests.hpp"

#include <functional>

#include "base/clock.hpp"

namespace oncegate::telemetry {

void RecentRequests::add(const RequestInfo& info) {
    if (info.key_hash.empty()) return;
    const auto hash = std::hash<std::string_view>()(info.key_hash);
    const auto now = base::SystemClock::now();
    auto& shard = shards_[hash % shards_.size()];
    const std::lock_guard lock(shard.mutex);
    shard.ring.push_back(
        {hash, {now, info.outcome, info.status, info.attempt, info.replayed, info.differing_credential}});
}

std::vector<RecentRequest> RecentRequests::find(std::string_view key_hash) const {
    const auto hash = std::hash<std::string_view>()(key_hash);
    const auto& shard = shards_[hash % shards_.size()];
    std::vector<RecentRequest> found;
    const std::lock_guard lock(shard.mutex);
    for (const auto& [entry_hash, request] : shard.ring) {
        if (entry_hash == hash) found.push_back(request);
    }
    return found;
}

}  // namespace oncegate::telemetry
