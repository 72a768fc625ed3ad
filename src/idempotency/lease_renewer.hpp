#pragma once
// Renews the leases of the attempts that run in this worker, at a third of each lease, for as long as their
// guards live. One loop for all of them; a request shorter than a third of its lease costs nothing but an entry in a
// map.

#include <chrono>
#include <cstdint>
#include <map>
#include <utility>

#include "async/task.hpp"
#include "async/task_set.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// Not thread-safe. run() must have returned before it is destroyed; guards may not outlive it.
class LeaseRenewer {
 public:
    /// Renewals run as tasks of `tasks`, so that many due at once travel in one batch.
    LeaseRenewer(const Executor& executor, store::Store& store, async::TaskSet& tasks);

    /// Keeps one lease alive while it exists.
    class Guard {
     public:
        Guard() = default;
        Guard(Guard&& other) noexcept
            : renewer_(std::exchange(other.renewer_, nullptr)), number_(std::exchange(other.number_, 0)) {}
        Guard& operator=(Guard&& other) noexcept {
            std::swap(renewer_, other.renewer_);
            std::swap(number_, other.number_);
            return *this;
        }
        ~Guard() { drop(); }

        /// Stops renewing.
        void drop();

        /// Whether the lease certainly still stands, judged by this host's own clock from before the claim, or the last
        /// renewal that came through, was handed to the store. An attempt asks before its first byte: a process that
        /// was stopped, or cut off from the store, may find its key in other hands.
        bool is_valid() const { return renewer_ != nullptr && renewer_->is_valid(number_); }

        /// Whether it has also stood at every moment since the claim: no renewal came too late. What others may take
        /// while a record has no owner at work, such as the turn of its entity, is then still ours.
        bool never_expired() const { return is_valid() && !renewer_->entries_.at(number_).lapsed; }

     private:
        friend class LeaseRenewer;
        Guard(LeaseRenewer* renewer, std::uint64_t number) : renewer_(renewer), number_(number) {}
        LeaseRenewer* renewer_ = nullptr;
        std::uint64_t number_ = 0;
    };

    using Clock = std::chrono::steady_clock;

    /// From now on `token` is renewed. `claimed`: when its claim was handed to the store.
    Guard keep(const store::FencingToken& token, std::chrono::milliseconds lease, Clock::time_point claimed);

    /// The renewing loop; ends by cancellation.
    Task<void> run();

    std::size_t size() const { return entries_.size(); }

 private:
    struct Entry {
        store::FencingToken token;
        std::chrono::milliseconds lease;
        Clock::time_point since;  ///< of the claim or of the last renewal that came through
        std::multimap<Clock::time_point, std::uint64_t>::iterator due{};  ///< while `waiting`
        bool waiting = false;
        bool lapsed = false;  ///< it may have passed before a renewal came through
    };

    void schedule(std::uint64_t number, Clock::time_point due);
    void start_due();
    Task<void> renew_one(std::uint64_t number);
    void remove(std::uint64_t number);
    bool is_valid(std::uint64_t number) const;

    store::Store& store_;
    async::TaskSet& tasks_;
    Timer wake_;
    std::uint64_t last_number_ = 0;
    std::map<std::uint64_t, Entry> entries_;
    std::multimap<Clock::time_point, std::uint64_t> by_due_;
};

}  // namespace oncegate::idempotency
