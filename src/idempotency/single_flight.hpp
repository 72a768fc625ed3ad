#pragma once
// The keys that this process is busy with. A duplicate that arrives here costs no query and is woken, not polled
// (design §5). It only ever saves work: who may forward is decided by the store's claim alone.

#include <array>
#include <chrono>
#include <memory>
#include <mutex>
#include <optional>
#include <unordered_map>
#include <variant>
#include <vector>

#include "async/one_shot.hpp"
#include "async/task.hpp"
#include "core/record/record.hpp"

namespace oncegate::idempotency {

/// Thread-safe; one for the process. Must outlive its permits and watches.
class SingleFlight {
 public:
    enum class Phase : std::uint8_t {
        looking,  ///< the store is being asked: nothing is known yet
        running,  ///< a request with this key is being forwarded, here or elsewhere
    };

    /// What a watcher learns.
    struct News {
        Phase phase = Phase::running;
        bool over = false;                           ///< the permit was given up
        std::shared_ptr<const core::Record> record;  ///< with `over`: what stands now; null: look again
    };

    /// Held by the one exchange that talks to the store about a key. Given up by leave() or by destruction. Any thread.
    class Permit {
     public:
        Permit(Permit&& other) noexcept : owner_(std::exchange(other.owner_, nullptr)), id_(other.id_) {}
        Permit& operator=(Permit&&) = delete;
        ~Permit() { leave(nullptr); }

        /// The key is now known to be running: those who came in while it was being looked up hear of it.
        void running();

        /// Whether anybody waits for what becomes of it. Who comes after the answer finds no record left behind, and
        /// looks.
        bool watched() const;

        /// Gives the key up. `record`: a finished record that duplicates may answer from; null when they must look
        /// again.
        void leave(std::shared_ptr<const core::Record> record);

     private:
        friend class SingleFlight;
        Permit(SingleFlight* owner, const core::RecordId& id) : owner_(owner), id_(id) {}
        SingleFlight* owner_;
        core::RecordId id_;
    };

    /// Someone else holds the permit.
    class Watch {
     public:
        Watch(Watch&&) noexcept = default;
        Watch& operator=(Watch&&) = delete;
        ~Watch();

        Phase phase() const { return phase_; }
        /// To wait, not only to hear: false when `places` others wait for this key already. The place is given back by
        /// destruction, and whoever is being refused never had one.
        bool take_place(std::size_t places);
        /// Of the request that holds the permit.
        const core::Fingerprint& fingerprint() const { return fingerprint_; }

        /// The next change, or nothing within `limit`: it may then be asked for again.
        Task<std::optional<News>> news(std::chrono::milliseconds limit);

     private:
        friend class SingleFlight;
        struct Waiter;
        Watch(SingleFlight* owner, const core::RecordId& id) : owner_(owner), id_(id) {}
        SingleFlight* owner_;
        core::RecordId id_;
        Phase phase_ = Phase::looking;
        core::Fingerprint fingerprint_;
        std::shared_ptr<Waiter> waiter_;
    };

    using Entered = std::variant<Permit, Watch>;

    /// `executor`: of the calling exchange, where a watcher is woken.
    Entered enter(const core::RecordId& id, const core::Fingerprint& fingerprint, const Executor& executor);

    /// Keys held now.
    std::size_t size() const;

 private:
    struct Entry {
        Phase phase = Phase::looking;
        core::Fingerprint fingerprint;
        std::vector<std::shared_ptr<Watch::Waiter>> waiters;
        std::size_t places_taken = 0;  ///< by so many of them
    };
    struct Shard {
        mutable std::mutex mutex;
        std::unordered_map<core::RecordId, Entry, core::RecordIdHash> entries;
    };

    Shard& shard_of(const core::RecordId& id) { return shards_[id[31] % shards_.size()]; }
    const Shard& shard_of(const core::RecordId& id) const { return shards_[id[31] % shards_.size()]; }
    void mark_running(const core::RecordId& id);
    bool is_watched(const core::RecordId& id) const;
    void end(const core::RecordId& id, std::shared_ptr<const core::Record> record);
    bool take_place(const core::RecordId& id, const std::shared_ptr<Watch::Waiter>& waiter, std::size_t places);
    void forget(const core::RecordId& id, const std::shared_ptr<Watch::Waiter>& waiter);

    std::array<Shard, 32> shards_;
};

}  // namespace oncegate::idempotency
