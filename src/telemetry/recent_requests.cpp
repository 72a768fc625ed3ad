#include "telemetry/recent_requests.hpp"

#include <algorithm>
#include <functional>
#include <iterator>

#include "base/clock.hpp"

namespace oncegate::telemetry {

void RecentRequests::add(const RequestInfo& info) {
    if (info.key_hash.empty()) return;
    RecentRequest request{base::SystemClock::now(),  info.outcome, info.status,    info.attempt, info.replayed,
                          info.differing_credential, {},           info.key_digest};
    request.duration = info.total;
    request.method = info.method.substr(0, 32);
    // A path parameter such as ";jsessionid=" can be a credential.
    request.path = info.path.substr(0, std::min<std::size_t>(info.path.find(';'), 256));
    info.key_hash.copy(request.key_hash_digits.data(), request.key_hash_digits.size());
    using enum Outcome;
    constexpr std::array conflicts{in_flight,   key_reused,      credentials_mismatch,
                                   key_expired, outcome_unknown, not_replayable};
    if (info.attempt == 0 && std::ranges::count(conflicts, info.outcome) > 0) {
        request.rejection = info.rejection;
        const std::lock_guard lock(rejections_mutex_);
        const auto earlier = std::find_if(rejections_.begin(), rejections_.end(), [&](const auto& other) {
            return other.key_hash() == request.key_hash() && other.outcome == request.outcome;
        });
        if (earlier != rejections_.end()) rejections_.erase(earlier);
        rejections_.push_front(request);
    }
    auto& shard = shards_[std::hash<std::string_view>()(info.key_hash) % shards_.size()];
    const std::lock_guard lock(shard.mutex);
    shard.ring.push_back(std::move(request));
}

std::vector<RecentRequest> RecentRequests::find(std::string_view key_hash) const {
    const auto& shard = shards_[std::hash<std::string_view>()(key_hash) % shards_.size()];
    std::vector<RecentRequest> found;
    const std::lock_guard lock(shard.mutex);
    std::ranges::copy_if(shard.ring, std::back_inserter(found),
                         [&](const auto& request) { return request.key_hash() == key_hash; });
    return found;
}

std::set<std::string> RecentRequests::key_hashes(std::string_view key) const {
    const auto digest = std::hash<std::string_view>()(key);
    std::set<std::string> found;
    for (const auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        for (const auto& request : shard.ring) {
            if (request.key_digest == digest) found.emplace(request.key_hash());
        }
    }
    return found;
}

std::vector<RecentRequest> RecentRequests::latest(std::size_t count) const {
    std::vector<RecentRequest> found;
    for (const auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        std::copy_n(shard.ring.rbegin(), std::min(count, shard.ring.size()), std::back_inserter(found));
    }
    std::ranges::stable_sort(found, std::greater(), &RecentRequest::at);
    found.resize(std::min(count, found.size()));
    return found;
}

std::vector<RecentRequest> RecentRequests::rejections() const {
    const std::lock_guard lock(rejections_mutex_);
    return {rejections_.begin(), rejections_.end()};
}

}  // namespace oncegate::telemetry
