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
    const auto* found = entries_.find(token_cache_id(query));
    if (found == nullptr) return nullptr;
    const auto& entry = found->value;
    const auto lock = [](const SharedTokenKeys::weak_type& keys) { return keys.lock(); };
    if (!std::ranges::equal(entry.key_sets, query.key_sets, {}, lock)) return nullptr;
    if (entry.lifetime.has_ended(now) || !entry.lifetime.has_started(now)) return nullptr;
    entries_.touch(*found);
    return entry.claims;
}

Result<SharedClaims, TokenError> TokenCache::verify(const Query& query, std::int64_t now,
                                                    const std::vector<SharedTokenKeys>& fetched) {
    TokenLifetime lifetime;
    auto verified = verify_token(query.token, query.rules, now, fetched, &lifetime);
    if (!verified) return verified.error();
    auto claims = std::make_shared<const boost::json::object>(std::move(*verified));

    Entry entry{claims, lifetime, {query.key_sets.begin(), query.key_sets.end()}};
    const auto bytes = std::max(query.token.size(), min_cached_token_bytes);
    entries_.insert({token_cache_id(query), std::move(entry), bytes}, token_cache_bytes);
    return claims;
}

}  // namespace oncegate::base
