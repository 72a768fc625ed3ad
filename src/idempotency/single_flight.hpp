#pragma once
// Coalesces concurrent requests with the same key within a process. Duplicates are notified of the result instead of
// polling the store. This is only an optimization: the claim in the store decides which request is forwarded.

#include <array>
#include <mutex>
#include <unordered_map>
#include <variant>
#include <vector>

#include "async/event.hpp"
#include "core/record/record.hpp"

namespace oncegate::idempotency {

/// Tracks the keys that this process is handling. The first request for a key is its leader, and concurrent duplicates
/// are followers. The object must outlive all leaders and followers. Thread-safe.
class SingleFlight {
    struct Waiter;
    struct Shard;

 public:
    using RecordPtr = std::shared_ptr<const core::Record>;
    enum class Phase : std::uint8_t {
        claiming,  ///< The leader is querying the store.
        running,   ///< A request with this key is in flight, here or on another instance.
    };

    struct NowRunning {};
    struct KeyFreed {};  ///< The leader has left without a final result.
    struct StoreFailed {};
    struct TimedOut {};  ///< The wait has timed out or was interrupted.
    /// Why a follower woke. Unless it has received the finished record, the follower may call join() again.
    using Wakeup = std::variant<RecordPtr, NowRunning, KeyFreed, StoreFailed, TimedOut>;

    /// The only request in this process that queries the store for a given key.
    class Leader {
     public:
        Leader(Shard& shard, const core::RecordId& id) : shard_(&shard), id_(id) {}
        Leader(Leader&& other) noexcept : shard_(std::exchange(other.shard_, nullptr)), id_(other.id_) {}
        ~Leader() { leave(KeyFreed()); }

        /// Signals that the key is now in flight, and wakes the duplicates that were waiting for the result of the
        /// store query. `fingerprint` is that of the record, which can have older settings than the leader's request.
        void mark_running(const core::Fingerprint& fingerprint);
        bool has_followers() const;
        /// Ends leadership and passes `wakeup` to the followers. Later calls have no effect.
        void leave(const Wakeup& wakeup);

     private:
        Shard* shard_;
        core::RecordId id_;
    };

    /// A duplicate request that waits for the leader's result.
    class Follower {
     public:
        Follower(Shard& shard, const core::RecordId& id, std::shared_ptr<Waiter> waiter)
            : shard_(shard), id_(id), waiter_(std::move(waiter)) {}
        Follower(Follower&&) noexcept = default;
        ~Follower();

        /// Returns the phase that the leader was in when this follower called join().
        Phase phase() const { return waiter_->phase; }
        /// Returns what is known about the key in Phase::running: it is in flight, and has this fingerprint.
        RecordPtr running_record() const;
        /// Reserves one of the `limit` slots for requests that wait on this key. Returns false if all are taken.
        bool reserve(std::size_t limit);
        /// Waits until the leader changes phase or leaves.
        Task<Wakeup> wait(std::chrono::milliseconds timeout, async::Event* interrupt = nullptr);

     private:
        Shard& shard_;
        core::RecordId id_;
        std::shared_ptr<Waiter> waiter_;
    };

    /// Registers a request for the record `id`. Returns a Leader if no other request in this process is handling that
    /// record. Otherwise returns a Follower, which receives the leader's result on `executor`.
    std::variant<Leader, Follower> join(const core::RecordId& id, const Executor& executor);
    /// Returns the number of keys that have a leader.
    std::size_t size() const;

 private:
    /// A follower's state. It is shared, because another thread may notify the follower while it is being destroyed.
    struct Waiter {
        Executor executor;
        Phase phase;
        core::Fingerprint fingerprint;
        async::OneShot<Wakeup> result{executor};
        bool reserved = false;  ///< Guarded by the shard's mutex.
    };
    struct Entry {
        Phase phase = Phase::claiming;
        core::Fingerprint fingerprint;
        std::vector<std::shared_ptr<Waiter>> waiters;

        void notify(const Wakeup& wakeup);
    };
    struct Shard {
        mutable std::mutex mutex;
        std::unordered_map<core::RecordId, Entry, core::RecordIdHash> entries;
    };

    std::array<Shard, 32> shards_;
};

}  // namespace oncegate::idempotency
