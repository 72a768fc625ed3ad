#pragma once
// Retries the last write of an attempt in the background when the store was unavailable.

#include <variant>

#include "async/task_set.hpp"
#include "idempotency/chunk_writer.hpp"
#include "idempotency/claim.hpp"
#include "proxy/process_context.hpp"

namespace oncegate::idempotency {

/// The write that ends a claim.
using FinalWrite = std::variant<store::Complete, store::Release, store::MarkUnknown>;

/// Applies `write`. For a completion, writes `claim.sequence` first. The arguments must stay valid until the task ends.
Task<store::StoreResult<store::WriteResult>> apply_write(store::Store& store, const FinalWrite& write,
                                                         const ActiveClaim& claim);

/// Counts and logs a response whose claim was superseded. The request may have been executed twice.
void log_stale_completion(proxy::ProcessContext& process, telemetry::Metrics::Route& route, const core::RecordId& id);

struct PendingWrite {
    FinalWrite write;
    ActiveClaim claim;
    telemetry::Metrics::Route& route;
    std::unique_ptr<PendingBody> body;  ///< The chunks to store first, or null.
};

/// Retries failed store writes for up to an hour. If too many are pending, a new write is dropped; the record's lease
/// then expires and its outcome becomes unknown. Not thread-safe: each worker has its own finalizer.
class Finalizer {
 public:
    Finalizer(store::Store& store, async::TaskSet& tasks, proxy::ProcessContext& process, async::Event& draining)
        : store_(store), tasks_(tasks), process_(process), draining_(draining) {}

    void retry(PendingWrite pending) { tasks_.spawn(retry_write(std::move(pending))); }
    void retry(store::Reschedule command) { tasks_.spawn(retry_reschedule(std::move(command))); }
    /// Undoes a claim that the store may have applied without confirming it. A first attempt is released, because
    /// nothing was sent. A takeover returns to the unknown state.
    void abandon_claim(const core::RecordId& id, const core::OwnerToken& owner) {
        tasks_.spawn(retry_release(id, owner));
    }

 private:
    Task<void> retry_write(PendingWrite pending);
    Task<void> retry_reschedule(store::Reschedule command);
    Task<void> retry_release(core::RecordId id, core::OwnerToken owner);

    store::Store& store_;
    async::TaskSet& tasks_;
    proxy::ProcessContext& process_;
    async::Event& draining_;
    std::atomic<std::uint64_t> pending_ = 0;
    std::atomic<std::uint64_t> memory_bytes_ = 0;
    std::atomic<std::uint64_t> file_bytes_ = 0;
};

}  // namespace oncegate::idempotency
