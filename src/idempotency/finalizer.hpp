#pragma once
// Settles records whose settling failed at first: the upstream's part is over, the client has its answer, and only the
// store was away (R72). Tries again, with growing pauses, until the store says yes or that the record has moved on.

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <variant>

#include "async/task.hpp"
#include "async/task_set.hpp"
#include "core/record/log_id.hpp"
#include "idempotency/chunk_writer.hpp"
#include "idempotency/lease_renewer.hpp"
#include "idempotency/single_flight.hpp"
#include "store/store.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"

namespace oncegate::idempotency {

using FinalWrite = std::variant<store::Complete, store::Release, store::MarkUnknown>;

/// As the store calls the operation.
std::string_view name_of(const FinalWrite& settlement);

/// Applies one settlement. A fault means that it is not known to be applied. `delivered`, when there is one, is noted
/// before, so that no crash forgets it.
Task<store::StoreResult<store::WriteResult>> settle(store::Store& store, FinalWrite settlement,
                                                    std::optional<store::AdvanceSequence> delivered);

/// An answer came after its key had moved on: counted, and the record named, for the request may have been executed
/// twice and somebody must find out. `key_hash`: as logs name the record (R40).
void note_late_answer(telemetry::Logger& log, telemetry::Metrics::Route& route, const std::string& key_hash);

/// A settlement on its way to the store, with what it holds on to meanwhile.
struct PendingWrite {
    FinalWrite settlement;
    telemetry::Metrics::Route* route = nullptr;  ///< never null
    SingleFlight::Permit permit;                 ///< keeps duplicates of this process in order
    LeaseRenewer::Guard lease;
    std::unique_ptr<PendingBody> late_body;  ///< stored before a completion; null: there is none
    std::optional<store::AdvanceSequence> delivered = std::nullopt;  ///< noted before a completion
};

/// Not thread-safe.
class Finalizer {
 public:
    Finalizer(store::Store& store, async::TaskSet& tasks, telemetry::Logger& log, const core::LogIdCodec& log_names,
              const std::atomic<bool>& draining)
        : store_(store), tasks_(tasks), log_(log), log_names_(log_names), draining_(draining) {}

    /// Goes on trying in the background, for an hour at most. When too much is waiting already the settlement is
    /// dropped: the lease then passes, and the outcome is unknown, which is the truth.
    void later(PendingWrite unsettled);

    /// Goes on telling the store what becomes of a kept request, likewise: until it hears of it, nobody sends what it
    /// takes for given up.
    void later(store::Reschedule postponement);

    /// Lets go of a claim whose result never arrived. A first attempt is freed, since nothing was sent for it; one that
    /// took over goes back to unknown. Said again twice after it was heard: a claim that a stalled database still has
    /// before it may be carried out after the release.
    void let_go(const core::RecordId& id, const core::OwnerToken& owner);

    std::size_t waiting() const { return waiting_; }

 private:
    /// Counts a task and its bytes against the bounds for as long as it lives.
    class Waiting;

    Task<void> settle_later(PendingWrite unsettled);
    Task<void> postpone_later(store::Reschedule postponement);
    Task<void> insist(core::RecordId id, core::OwnerToken owner);
    Task<store::StoreResult<store::WriteResult>> try_once(PendingWrite& unsettled);
    Task<void> let_go_once(core::RecordId id, core::OwnerToken owner);
    bool full(std::uint64_t memory_bytes, std::uint64_t file_bytes) const;

    store::Store& store_;
    async::TaskSet& tasks_;
    telemetry::Logger& log_;
    const core::LogIdCodec& log_names_;
    const std::atomic<bool>& draining_;
    std::size_t waiting_ = 0;
    std::uint64_t memory_bytes_ = 0;
    std::uint64_t file_bytes_ = 0;
};

}  // namespace oncegate::idempotency
