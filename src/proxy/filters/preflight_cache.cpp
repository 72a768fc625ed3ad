#include "proxy/filters/preflight_cache.hpp"

namespace oncegate::proxy {

namespace {

constexpr std::chrono::hours preflight_lifetime{2};
constexpr std::size_t max_entry_bytes = 4096;

}  // namespace

std::optional<http::Fields> PreflightCache::find(const base::Digest& key, Clock::time_point now) {
    const std::lock_guard lock(mutex_);
    const auto* found = entries_.find(key);
    if (found == nullptr || now >= found->value.expires) return std::nullopt;
    return found->value.fields;
}

void PreflightCache::store(const base::Digest& key, const http::Fields& response, Clock::time_point now) {
    http::Fields fields;
    for (const auto name :
         {"Access-Control-Allow-Origin", "Access-Control-Allow-Credentials", "Access-Control-Allow-Methods",
          "Access-Control-Expose-Headers", "Access-Control-Allow-Headers"}) {
        if (const auto value = response.combined(name)) fields.add(name, *value);
    }
    if (fields.text_bytes() > max_entry_bytes) return erase(key);
    const std::lock_guard lock(mutex_);
    entries_.insert({key, {std::move(fields), now + preflight_lifetime}}, max_entries);
}

void PreflightCache::erase(const base::Digest& key) {
    const std::lock_guard lock(mutex_);
    entries_.erase(key);
}

}  // namespace oncegate::proxy
