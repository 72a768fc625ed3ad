#include "proxy/filters/preflight_cache.hpp"

#include <algorithm>

namespace oncegate::proxy {

namespace {

constexpr std::chrono::seconds min_freshness{5};  // The default of the Fetch standard.
constexpr std::chrono::seconds max_freshness{600};
constexpr std::chrono::hours max_staleness{2};
constexpr std::size_t max_entry_bytes = 4096;
constexpr std::string_view allow_headers_field = "Access-Control-Allow-Headers";

}  // namespace

std::optional<http::Fields> PreflightCache::find(const base::Digest& key, Clock::time_point now) {
    const std::lock_guard lock(mutex_);
    const auto found = index_.find(key);
    if (found == index_.end() || now >= found->second->usable_until) return std::nullopt;
    return found->second->fields;
}

bool PreflightCache::is_fresh(const base::Digest& key, Clock::time_point now) {
    const std::lock_guard lock(mutex_);
    const auto found = index_.find(key);
    return found != index_.end() && now < found->second->fresh_until;
}

void PreflightCache::store(const base::Digest& key, const http::Fields& response, Clock::time_point now) {
    http::Fields fields;
    for (const auto name : {"Access-Control-Allow-Origin", "Access-Control-Allow-Credentials",
                            "Access-Control-Allow-Methods", "Access-Control-Expose-Headers"}) {
        if (const auto value = response.combined(name)) fields.add(name, *value);
    }
    const auto max_age = base::parse_integer<std::uint32_t>(response.find("Access-Control-Max-Age").value_or(""));
    auto allowed_headers = response.combined(allow_headers_field);

    const std::lock_guard lock(mutex_);
    auto& entry = touch(key);
    // Many upstreams list only the requested headers, and a preflight may request none.
    if (!allowed_headers && !fields.empty()) allowed_headers = entry.fields.combined(allow_headers_field);
    if (allowed_headers && fields.text_bytes() + allowed_headers->size() <= max_entry_bytes)
        fields.add(allow_headers_field, *allowed_headers);
    const bool fits = fields.text_bytes() <= max_entry_bytes + allow_headers_field.size();
    entry.fields = fits ? std::move(fields) : http::Fields();
    entry.fresh_until = now + std::clamp(std::chrono::seconds(max_age.value_or(0)), min_freshness, max_freshness);
    entry.usable_until = fits ? entry.fresh_until + max_staleness : now;
}

void PreflightCache::postpone(const base::Digest& key, Clock::time_point now) {
    const std::lock_guard lock(mutex_);
    touch(key).fresh_until = now + min_freshness;
}

void PreflightCache::erase(const base::Digest& key) {
    const std::lock_guard lock(mutex_);
    if (const auto node = index_.extract(key)) entries_.erase(node.mapped());
}

PreflightCache::Entry& PreflightCache::touch(const base::Digest& key) {
    if (const auto found = index_.find(key); found != index_.end()) {
        entries_.splice(entries_.end(), entries_, found->second);
        return entries_.back();
    }
    if (entries_.size() == max_entries) {
        index_.erase(entries_.front().key);
        entries_.pop_front();
    }
    index_.emplace(key, entries_.insert(entries_.end(), Entry{key}));
    return entries_.back();
}

}  // namespace oncegate::proxy
