#include "base/jwt/token_cache.hpp"

#include <algorithm>

namespace oncegate::base {

namespace {

constexpr std::size_t token_cache_bytes = 1U << 20;
/// A shorter token counts as this size, which limits the number of entries.
constexpr std::size_t min_cached_token_bytes = 1U << 10;

Digest token_cache_id(const TokenCache::Query& query) {
    Sha256 hash;
    hash.update_uint64(reinterpret_cast<std::uintptr_t>(&query.rules));
    hash.update(query.token);
    return hash.finish();
}

}  // namespace

SharedClaims TokenCache::find(const Query& query, std::int64_t now) {
    if (query.token.size() > max_token_bytes) return nullptr;
    const auto found = index_.find(token_cache_id(query));
    if (found == index_.end()) return nullptr;
    const auto entry = found->second;
    const auto lock = [](const SharedTokenKeys::weak_type& keys) { return keys.lock(); };
    if (!std::ranges::equal(entry->key_sets, query.key_sets, {}, lock)) return nullptr;
    if (entry->lifetime.has_ended(now) || !entry->lifetime.has_started(now)) return nullptr;
    entries_.splice(entries_.begin(), entries_, entry);
    return entry->claims;
}

Result<SharedClaims, TokenError> TokenCache::verify(const Query& query, std::int64_t now,
                                                    const std::vector<SharedTokenKeys>& fetched) {
    TokenLifetime lifetime;
    auto verified = verify_token(query.token, query.rules, now, fetched, &lifetime);
    if (!verified) return verified.error();
    auto claims = std::make_shared<const boost::json::object>(std::move(*verified));

    const auto id = token_cache_id(query);
    const auto bytes = std::max(query.token.size(), min_cached_token_bytes);
    erase(id);
    while (bytes_ + bytes > token_cache_bytes) erase(entries_.back().id);
    // The entry joins the list last, so that a failed allocation leaves the list and the index consistent.
    std::list<Entry> added;
    added.push_back({id, claims, lifetime, {query.key_sets.begin(), query.key_sets.end()}, bytes});
    index_.emplace(id, added.begin());
    entries_.splice(entries_.begin(), added);
    bytes_ += bytes;
    return claims;
}

void TokenCache::erase(Digest id) {
    const auto found = index_.find(id);
    if (found == index_.end()) return;
    bytes_ -= found->second->bytes;
    entries_.erase(found->second);
    index_.erase(found);
}

}  // namespace oncegate::base
