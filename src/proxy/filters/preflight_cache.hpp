#pragma once
// Remembers how upstreams have responded to the CORS preflight requests of browsers.

#include <mutex>
#include <optional>

#include "base/clock.hpp"
#include "base/crypto/hash.hpp"
#include "base/lru_cache.hpp"
#include "http/message.hpp"

namespace oncegate::proxy {

/// A thread-safe cache of limited size, which evicts the entry that was updated least recently. An entry lasts 2 hours,
/// which is the longest time for which Chromium caches a preflight response.
class PreflightCache {
 public:
    using Clock = base::SteadyClock;
    static constexpr std::size_t max_entries = 4096;

    /// Returns the Access-Control-* fields of the last response, except Access-Control-Max-Age, or nullopt.
    std::optional<http::Fields> find(const base::Digest& key, Clock::time_point now = Clock::now());
    /// Stores the fields of a response that allows the origin. It removes the entry instead if they exceed 4 KiB.
    void store(const base::Digest& key, const http::Fields& response, Clock::time_point now = Clock::now());
    void erase(const base::Digest& key);

 private:
    struct Entry {
        http::Fields fields;
        Clock::time_point expires;
    };

    std::mutex mutex_;
    base::LruCache<base::Digest, Entry> entries_;
};

}  // namespace oncegate::proxy
