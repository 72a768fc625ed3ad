#pragma once
// Keeps the results of recent identity lookups, which only first requests may use.

#include <mutex>

#include "base/clock.hpp"
#include "base/lru_cache.hpp"
#include "core/credentials/identity_lookup.hpp"
#include "core/record/record.hpp"

namespace oncegate::idempotency {

struct LookedUpUser {
    core::LookupResult result = core::LookupResult::unavailable;
    base::Digest user{};  ///< The result of core::read_user(), if the user is identified.
    /// The service has refused the connection. This result is only for the requests that waited for that lookup.
    bool is_refused = false;
};

/// Keeps a user for a minute, and a failure for five seconds. Thread-safe.
class UserCache {
 public:
    /// The oldest entry is dropped at this size, which is about 7 MB.
    static constexpr std::size_t max_entries = 50'000;

    std::optional<LookedUpUser> find(const base::Digest& key, base::SteadyClock::time_point now) const;
    /// A lookup without an answer replaces only a refusal, because it says nothing about the token.
    void insert(const base::Digest& key, const LookedUpUser& value, base::SteadyClock::time_point now);

 private:
    struct Entry {
        LookedUpUser user;
        base::SteadyClock::time_point expires;
    };

    mutable std::mutex mutex_;
    base::LruCache<base::Digest, Entry, core::RecordIdHash> entries_;
};

}  // namespace oncegate::idempotency
