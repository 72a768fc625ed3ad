#pragma once
// Limits the identity lookups that run at once, so that they leave a service's workers to the requests themselves.

#include "async/shared_semaphore.hpp"

namespace oncegate::idempotency {

/// Gives turns to the lookups of all threads, separately for each upstream. Thread-safe.
///
/// A service keeps working on a lookup that has timed out, so new lookups would occupy ever more of its workers. After
/// three timeouts in a row, only one therefore runs at a time, until a lookup is answered.
class LookupTurns {
 public:
    static constexpr std::chrono::seconds longest_wait{1};

    /// Waits for a turn, and returns null after `longest_wait`. `limit` is the result of proxy::lookup_limit().
    Task<async::SharedSemaphore::Permit> acquire(const std::string& upstream, std::size_t limit);

    /// Call these functions before the turn is released, so that the new limit applies to the next lookup.
    void report_timeout(const std::string& upstream);
    void report_response(const std::string& upstream, std::size_t limit);

 private:
    static constexpr std::size_t max_timeouts = 3;

    async::SharedSemaphore semaphore_;
    std::mutex mutex_;
    std::map<std::string, std::size_t> timeouts_;  ///< The timeouts of each upstream since its last response, if any.
};

}  // namespace oncegate::idempotency
