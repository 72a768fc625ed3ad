#pragma once
// Remembers how upstreams have responded to CORS preflight requests.

#include <chrono>
#include <list>
#include <map>
#include <mutex>
#include <optional>

#include "base/clock.hpp"
#include "base/crypto/hash.hpp"
#include "http/message.hpp"

namespace oncegate::proxy {

/// A thread-safe cache of limited size, which evicts the entry that was updated least recently. An entry is fresh for
/// its Access-Control-Max-Age, but for at least 5 seconds and at most 10 minutes. A stale entry remains usable for
/// 2 hours, which is the longest time for which Chromium caches a preflight response.
class PreflightCache {
 public:
    using Clock = base::SteadyClock;
    static constexpr std::size_t max_entries = 4096;

    /// Returns the Access-Control-* fields of the last response, except Access-Control-Max-Age. They are empty if the
    /// upstream refused the origin. Returns nullopt if no response is known.
    std::optional<http::Fields> find(const base::Digest& key, Clock::time_point now = Clock::now());
    /// Returns false if the upstream should be asked again.
    bool is_fresh(const base::Digest& key, Clock::time_point now = Clock::now());

    /// Stores the fields of a response that allows the origin, or empty fields for a refusal.
    void store(const base::Digest& key, const http::Fields& response, Clock::time_point now = Clock::now());
    /// Makes is_fresh() true for 5 seconds without changing what find() returns. Call it if the upstream is
    /// unavailable.
    void postpone(const base::Digest& key, Clock::time_point now = Clock::now());
    void erase(const base::Digest& key);

 private:
    struct Entry {
        base::Digest key{};
        http::Fields fields = {};
        Clock::time_point fresh_until = Clock::time_point::min();
        Clock::time_point usable_until = Clock::time_point::min();
    };

    /// Returns the entry for `key`, which is created if necessary, and makes it the newest.
    Entry& touch(const base::Digest& key);

    std::mutex mutex_;
    std::list<Entry> entries_;  ///< Oldest first.
    std::map<base::Digest, std::list<Entry>::iterator> index_;
};

}  // namespace oncegate::proxy
