#pragma once
// Renews the leases of a worker's active claims from a single loop. Each lease is renewed after a third of its
// duration, so a request that finishes sooner causes no renewal.

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <set>

#include "async/task.hpp"
#include "async/task_set.hpp"
#include "base/clock.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// Keeps the leases of active claims from expiring. It must outlive its guards and the run() task. Not thread-safe.
class LeaseRenewer {
 public:
    /// Each renewal runs as a separate task in `tasks`, so that the store can batch concurrent renewals.
    LeaseRenewer(const Executor& executor, store::Store& store, async::TaskSet& tasks);

    /// A lease is renewed for as long as its guard exists.
    class Guard {
     public:
        /// Stops renewing.
        void drop() { renewer_.reset(); }

        /// Returns true if the lease cannot have expired yet. The check uses the local clock and measures from when the
        /// claim or the last successful renewal was submitted. Call it before sending a request: if this process was
        /// paused or could not reach the store, another instance may have taken over the key.
        bool is_valid() const { return renewer_ != nullptr && renewer_->is_valid(id()); }

        /// Returns true if the lease has been valid continuously since the key was claimed. Ordered delivery needs this
        /// stronger check, because a newer message for the same entity can be delivered while the lease is expired.
        bool never_expired() const { return is_valid() && !renewer_->entries_.at(id()).may_have_expired; }

        /// Renews the lease now, even if it has expired. The result is stale if another attempt has taken over the key.
        /// The guard must not have been dropped.
        Task<store::StoreResult<store::WriteResult>> renew() { return renewer_->renew(id()); }

     private:
        friend class LeaseRenewer;
        struct Remove {
            std::uint64_t id;
            void operator()(LeaseRenewer* renewer) const { renewer->remove(id); }
        };

        Guard(LeaseRenewer* renewer, std::uint64_t id) : renewer_(renewer, Remove{id}) {}
        std::uint64_t id() const { return renewer_.get_deleter().id; }
        std::unique_ptr<LeaseRenewer, Remove> renewer_;
    };

    using Clock = base::SteadyClock;

    /// Starts renewing the lease of `token`. `claimed_at` is the time at which the claim was submitted to the store.
    Guard keep(const store::FencingToken& token, std::chrono::milliseconds lease, Clock::time_point claimed_at);

    /// Runs the renewal loop until the task is cancelled.
    Task<void> run();

 private:
    struct Entry {
        store::FencingToken token;
        std::chrono::milliseconds lease;
        Clock::time_point started_at;   ///< When the claim or the last successful renewal was submitted.
        Clock::time_point due{};        ///< The entry is not in `by_due_` during its renewal.
        bool may_have_expired = false;  ///< True if a renewal completed after the lease deadline.
    };

    void schedule(std::uint64_t id, Clock::time_point due);
    Task<store::StoreResult<store::WriteResult>> renew(std::uint64_t id);
    Task<void> renew_and_schedule(std::uint64_t id);
    void remove(std::uint64_t id);
    bool is_valid(std::uint64_t id) const;

    store::Store& store_;
    async::TaskSet& tasks_;
    Timer wake_;
    std::uint64_t last_id_ = 0;
    std::map<std::uint64_t, Entry> entries_;
    std::set<std::pair<Clock::time_point, std::uint64_t>> by_due_;
};

}  // namespace oncegate::idempotency
