#include "idempotency/lookup/user_cache.hpp"

namespace oncegate::idempotency {

std::optional<LookedUpUser> UserCache::find(const base::Digest& key, base::SteadyClock::time_point now) const {
    const std::lock_guard lock(mutex_);
    const auto* found = entries_.find(key);
    if (found == nullptr || now >= found->value.expires) return std::nullopt;
    return found->value.user;
}

void UserCache::insert(const base::Digest& key, const LookedUpUser& value, base::SteadyClock::time_point now) {
    if (value.result == core::LookupResult::unavailable) {
        if (const auto known = find(key, now); known && !known->is_refused) return;
    }
    const std::chrono::seconds lifetime(value.result == core::LookupResult::identified ? 60 : 5);
    const std::lock_guard lock(mutex_);
    entries_.insert({key, {value, now + lifetime}}, max_entries);
}

}  // namespace oncegate::idempotency
