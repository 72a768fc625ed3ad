#include "idempotency/lookup/turns.hpp"

namespace oncegate::idempotency {

Task<async::SharedSemaphore::Permit> LookupTurns::acquire(const std::string& upstream, std::size_t limit) {
    const std::lock_guard lock(mutex_);
    const auto found = timeouts_.find(upstream);
    const bool is_slow = found != timeouts_.end() && found->second >= max_timeouts;
    return semaphore_.acquire(upstream, is_slow ? 1 : limit, longest_wait);
}

void LookupTurns::report_timeout(const std::string& upstream) {
    const std::lock_guard lock(mutex_);
    if (++timeouts_[upstream] >= max_timeouts) semaphore_.set_capacity(upstream, 1);
}

void LookupTurns::report_response(const std::string& upstream, std::size_t limit) {
    const std::lock_guard lock(mutex_);
    if (timeouts_.erase(upstream) > 0) semaphore_.set_capacity(upstream, limit);
}

}  // namespace oncegate::idempotency
