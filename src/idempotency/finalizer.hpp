#pragma once
// If the store is unavailable when an attempt ends, the finalizer keeps trying to save the result in the background.

#include "async/task_set.hpp"
#include "idempotency/claim.hpp"
#include "idempotency/lease_renewer.hpp"
#include "idempotency/recording.hpp"
#include "idempotency/single_flight.hpp"

namespace oncegate::idempotency {

/// Counts and logs an upstream response that could not be recorded because its attempt no longer owns the idempotency
/// key. If another attempt took over the key, the request may have been executed twice.
void log_stale_completion(proxy::ProcessContext& process, telemetry::Metrics::Route& route, const core::RecordId& id);

/// Counts `ending` if it records a 5xx response or its gRPC equivalent. Call it after the store has applied the write.
void count_recorded_error(telemetry::Metrics::Route& route, const Ending& ending);

/// The result of an attempt that the store did not accept. The key stays claimed for as long as this object exists.
struct PendingWrite {
    Ending ending;
    std::unique_ptr<PendingBody> body;  ///< Response body chunks that must be stored before `ending`, or null.
    SingleFlight::Leader leader;
    LeaseRenewer::Guard lease;
    telemetry::Metrics::Route& route;
    async::Account account;         ///< Holds the memory of this object.
    bool has_operation_id = false;  ///< If set, a stale write does not suggest a second execution.
};

/// Retries failed store writes for up to an hour. Results count towards the budget, so new keys are refused while they
/// fill it. Other writes are dropped if too many are pending. Not thread-safe: each worker has its own finalizer.
class Finalizer final : public ClaimCleanup {
 public:
    Finalizer(store::Store& store, async::TaskSet& tasks, proxy::ProcessContext& process, async::Event& draining)
        : store_(store), tasks_(tasks), process_(process), draining_(draining) {}

    void retry(const Claim& claim, PendingWrite pending) { tasks_.spawn(retry_write(claim, std::move(pending))); }
    void abandon(const Claim& claim) override { tasks_.spawn(retry_undo(claim)); }

 private:
    Task<void> retry_write(Claim claim, PendingWrite pending);
    Task<void> retry_undo(Claim claim);

    store::Store& store_;
    async::TaskSet& tasks_;
    proxy::ProcessContext& process_;
    async::Event& draining_;
    std::atomic<std::uint64_t> pending_ = 0;
};

}  // namespace oncegate::idempotency
