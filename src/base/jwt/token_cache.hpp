#pragma once
// Keeps the claims of verified JWTs, because a client sends one token with many requests, and checking its signature
// can cost more than the rest of a request.

#include <memory>
#include <string_view>
#include <vector>

#include "base/crypto/hash.hpp"
#include "base/jwt/verifier.hpp"
#include "base/lru_cache.hpp"

namespace oncegate::base {

using SharedClaims = std::shared_ptr<const boost::json::object>;

/// Holds at most 1,024 tokens with a total length of 1 MiB, and evicts the least recently used. It stores the SHA-256
/// digest of a token instead of the token. Not thread-safe.
class TokenCache {
 public:
    /// Everything except the time that decides whether a token is valid.
    struct Query {
        std::string_view token;
        const TokenRules& rules;  ///< Compared by address. It must outlive the cache, and must not change.
        /// The current key sets of all identity providers of `rules`. They are compared by address, and are not null.
        std::vector<SharedTokenKeys> key_sets = {};
    };

    TokenCache() = default;
    TokenCache(const TokenCache&) = delete;
    TokenCache& operator=(const TokenCache&) = delete;

    /// Returns the claims if verify() has accepted an equal query, and the token is valid at `now` (Unix time in
    /// seconds). Otherwise it returns null.
    SharedClaims find(const Query& query, std::int64_t now);

    /// Calls verify_token() with the key sets in `fetched`, and keeps the result if the token is valid. `fetched` must
    /// not be older than `query.key_sets`.
    Result<SharedClaims, TokenError> verify(const Query& query, std::int64_t now,
                                            const std::vector<SharedTokenKeys>& fetched = {});

 private:
    struct Entry {
        SharedClaims claims;
        TokenLifetime lifetime;
        std::vector<SharedTokenKeys::weak_type> key_sets;  ///< Weak, so that replaced keys are freed.
    };

    LruCache<Digest, Entry> entries_;
};

}  // namespace oncegate::base
