#pragma once
// The per-thread services that keyed requests and background deliveries use.

#include <optional>

#include "async/blocking_thread.hpp"
#include "async/counters.hpp"
#include "base/clock.hpp"
#include "idempotency/duplicate_detector.hpp"
#include "idempotency/finalizer.hpp"

namespace oncegate::idempotency {

/// State shared by all workers. Thread-safe.
struct SharedState {
    SingleFlight single_flight;
    DuplicateDetector duplicates;
    async::KeyedLimiter in_flight_per_scope;
};

/// A stored request that is ready for background delivery, together with the claim on its idempotency key.
struct QueuedRequest {
    std::string route;
    core::Fingerprint fingerprint;
    ActiveClaim claim;
    std::shared_ptr<const store::StoredRequest> request;
    std::uint32_t attempts = 1;  ///< The number of background attempts, including this one.
    /// How to update the stored attempt count if the request is requeued without being sent.
    store::Reschedule::RetryCount count_if_unsent = store::Reschedule::RetryCount::reset;
};

class DeliveryQueue {
 public:
    virtual ~DeliveryQueue() = default;
    /// Starts the background delivery of a request accepted on a `delivery: async` route. If too many deliveries to the
    /// upstream are already pending, the request stays in the store and is delivered later.
    virtual void enqueue(QueuedRequest message) = 0;
};

/// The store and the background services with which one worker handles keyed requests. Not thread-safe.
struct Engine {
    Executor executor;
    store::Store& store;
    SharedState& shared;
    async::Event& draining;
    async::TaskSet& tasks;  ///< Work that outlives a request. A drain waits for it.
    LeaseRenewer leases;
    Finalizer finalizer;
    DeliveryQueue* deliveries = nullptr;
    /// Hashes compressed bodies and large forms, and searches large bodies for a key. It starts with the first such
    /// request.
    std::optional<async::BlockingThread> digest_thread{};
};

/// A claim on an idempotency key that the store has not granted yet. Construct it immediately before calling the store,
/// because this process counts the lease duration from the time of construction.
class PendingClaim {
 public:
    PendingClaim(const config::Route& route, const core::RecordId& id);

    const core::OwnerToken& owner() const { return owner_; }
    store::Claim operation(const core::Fingerprint& fingerprint) const;
    /// Starts renewing the lease that the store has granted.
    ActiveClaim activate(Engine& engine, SingleFlight::Leader leader, const store::Claimed& granted) const;

 private:
    const config::Route& route_;
    core::RecordId id_;
    core::OwnerToken owner_;
    std::chrono::steady_clock::time_point start_ = base::SteadyClock::now();
};

}  // namespace oncegate::idempotency
