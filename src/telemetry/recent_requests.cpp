#include "telemetry/recent_requests.hpp"

#include <algorithm>
#include <functional>
#include <iterator>

#include "base/clock.hpp"

namespace oncegate::telemetry {

bool RequestFilter::matches(const RecentRequest& request) const {
    return request.status >= min_status && request.status <= max_status && (!outcome || request.outcome == *outcome) &&
           (!requires_key || !request.key_hash().empty()) && request.path.contains(path);
}

std::size_t RecentRequests::shard_of(std::string_view key_hash) {
    return std::hash<std::string_view>()(key_hash) % key_shards;
}

std::size_t RecentRequests::shard_of(const RequestInfo& info) {
    if (info.key_hash.empty()) return info.route.empty() ? unrouted_errors : keyless_errors;
    return info.attempt == 0 && !info.rejection.empty() ? keyed_refusals : shard_of(info.key_hash);
}

void RecentRequests::add(const RequestInfo& info) {
    if (info.key_hash.empty() && info.rejection.empty()) return;
    RecentRequest request{base::SystemClock::now(),  info.outcome, info.status,    info.attempt, info.replayed,
                          info.differing_credential, {},           info.key_digest};
    request.rejection = info.rejection.substr(0, 400);
    request.duration = info.total;
    request.grpc_status = info.grpc_status;
    request.method = info.method.substr(0, 32);
    // A path parameter such as ";jsessionid=" can be a credential.
    request.path = info.path.substr(0, std::min<std::size_t>(info.path.find(';'), 256));
    info.key_hash.copy(request.key_hash_digits.data(), request.key_hash_digits.size());
    using enum Outcome;
    constexpr std::array conflicts{in_flight,   key_reused,      credentials_mismatch,
                                   key_expired, outcome_unknown, not_replayable};
    if (!info.key_hash.empty() && info.attempt == 0 && std::ranges::contains(conflicts, info.outcome)) {
        const std::lock_guard lock(rejections_mutex_);
        const auto earlier = std::find_if(rejections_.begin(), rejections_.end(), [&](const auto& other) {
            return other.key_hash() == request.key_hash() && other.outcome == request.outcome;
        });
        if (earlier != rejections_.end()) rejections_.erase(earlier);
        rejections_.push_front(request);
    }
    auto& shard = shards_[shard_of(info)];
    const std::lock_guard lock(shard.mutex);
    shard.ring.push_back(std::move(request));
}

std::vector<RecentRequest> RecentRequests::find(std::string_view key_hash) const {
    std::vector<RecentRequest> found;
    for (const auto index : {shard_of(key_hash), keyed_refusals}) {
        const std::lock_guard lock(shards_[index].mutex);
        std::ranges::copy_if(shards_[index].ring, std::back_inserter(found),
                             [&](const auto& request) { return request.key_hash() == key_hash; });
    }
    std::ranges::stable_sort(found, {}, &RecentRequest::at);
    return found;
}

std::set<std::string> RecentRequests::key_hashes(std::string_view key) const {
    const auto digest = std::hash<std::string_view>()(key);
    std::set<std::string> found;
    for (const auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        for (const auto& request : shard.ring) {
            if (request.key_digest == digest && !request.key_hash().empty()) found.emplace(request.key_hash());
        }
    }
    return found;
}

std::vector<RecentRequest> RecentRequests::latest(std::size_t count, const RequestFilter& filter) const {
    std::vector<RecentRequest> found;
    for (const auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        const auto limit = found.size() + count;
        for (auto request = shard.ring.rbegin(); request != shard.ring.rend() && found.size() < limit; ++request) {
            if (filter.matches(*request)) found.push_back(*request);
        }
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
