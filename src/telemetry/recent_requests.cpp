#include "telemetry/recent_requests.hpp"

#include <functional>

namespace oncegate::telemetry {

std::size_t RecentRequests::place_of(std::string_view key_hash) {
    return std::hash<std::string_view>()(key_hash) % std::tuple_size_v<decltype(shards_)>;
}

void RecentRequests::note(const RequestInfo& report, std::chrono::system_clock::time_point now) {
    if (report.key_hash.empty()) return;
    const RecentRequest request{now, report.outcome, report.status, report.attempt, report.replayed};
    auto& shard = shards_[place_of(report.key_hash)];
    const std::lock_guard lock(shard.mutex);
    if (shard.ring.size() < kept_in_a_shard) {
        shard.ring.push_back({report.key_hash, request});
        return;
    }
    auto& oldest = shard.ring[shard.next];
    oldest.key_hash = report.key_hash;
    oldest.request = request;
    shard.next = (shard.next + 1) % kept_in_a_shard;
}

std::vector<RecentRequest> RecentRequests::of(std::string_view key_hash) const {
    const auto& shard = shards_[place_of(key_hash)];
    std::vector<RecentRequest> found;
    const std::lock_guard lock(shard.mutex);
    for (std::size_t i = 0; i < shard.ring.size(); ++i) {
        const auto& entry = shard.ring[(shard.next + i) % shard.ring.size()];
        if (entry.key_hash == key_hash) found.push_back(entry.request);
    }
    return found;
}

}  // namespace oncegate::telemetry
