#include "proxy/filters/preflight_cache.hpp"

namespace oncegate::proxy {

namespace {

constexpr std::chrono::hours preflight_lifetime{2};
constexpr std::size_t max_entry_bytes = 4096;

}  // namespace

std::optional<http::Fields> PreflightCache::find(const base::Digest& key, Clock::time_point now) {
    const std::lock_guard lock(mutex_);
    const auto found = index_.find(key);
    if (found == index_.end() || now >= found->second->expires) return std::nullopt;
    return found->second->fields;
}

void PreflightCache::store(const base::Digest& key, const http::Fields& response, Clock::time_point now) {
    http::Fields fields;
    for (const auto name :
         {"Access-Control-Allow-Origin", "Access-Control-Allow-Credentials", "Access-Control-Allow-Methods",
          "Access-Control-Expose-Headers", "Access-Control-Allow-Headers"}) {
        if (const auto value = response.combined(name)) fields.add(name, *value);
    }
    const std::lock_guard lock(mutex_);
    if (const auto node = index_.extract(key)) entries_.erase(node.mapped());
    if (fields.text_bytes() > max_entry_bytes) return;
    if (entries_.size() == max_entries) {
        index_.erase(entries_.front().key);
        entries_.pop_front();
    }
    index_.emplace(key, entries_.insert(entries_.end(), Entry{key, std::move(fields), now + preflight_lifetime}));
}

void PreflightCache::erase(const base::Digest& key) {
    const std::lock_guard lock(mutex_);
    if (const auto node = index_.extract(key)) entries_.erase(node.mapped());
}

}  // namespace oncegate::proxy
