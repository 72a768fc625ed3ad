#include "idempotency/lookup/user_cache.hpp"

#include <utility>

namespace oncegate::idempotency {

std::optional<LookedUpUser> UserCache::find(const base::Digest& key, base::SteadyClock::time_point now) const {
    const std::lock_guard lock(mutex_);
    for (const auto* entries : {&newer_, &older_}) {
        const auto found = entries->find(key);
        if (found != entries->end())
            return now < found->second.expires ? std::optional(found->second.value) : std::nullopt;
    }
    return std::nullopt;
}

void UserCache::insert(const base::Digest& key, const LookedUpUser& value, base::SteadyClock::time_point now) {
    if (value.result == core::LookupResult::unavailable) {
        if (const auto known = find(key, now); known && !known->is_refused) return;
    }
    const std::chrono::seconds lifetime(value.result == core::LookupResult::identified ? 60 : 5);
    Entries dropped;  // It is destroyed after the lock is released.
    const std::lock_guard lock(mutex_);
    if (newer_.size() >= max_entries / 2) dropped = std::exchange(older_, std::exchange(newer_, {}));
    newer_.insert_or_assign(key, Entry{value, now + lifetime});
}

}  // namespace oncegate::idempotency
