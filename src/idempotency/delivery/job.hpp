#pragma once
// A kept request that is sent without its client: in its turn, under a claim like any client's, and then forgotten, put
// off or given up, as core/delivery says.

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "async/keyed_semaphore.hpp"
#include "async/task.hpp"
#include "idempotency/identity.hpp"
#include "idempotency/recorder.hpp"
#include "idempotency/stored_request.hpp"
#include "net/spool.hpp"
#include "store/operation.hpp"

namespace oncegate::idempotency {

struct QueuedRequest {
    std::string route;  ///< its name
    RequestIdentity ticket;
    ActiveClaim held;
    std::shared_ptr<const store::StoredRequest> request;
    std::uint32_t attempts = 1;  ///< of the proxy itself, with this one
    store::Reschedule::Tries unsent =
        store::Reschedule::Tries::begin_anew;  ///< what the store counts if it is put back
};

/// Lives in the frame of its task; used once.
class Delivery {
 public:
    /// `route`: position in the generation's configuration of the parcel's route, whose policy keeps requests.
    Delivery(proxy::Worker& worker, async::KeyedSemaphore& lanes, std::shared_ptr<proxy::WorkerConfig> generation,
             std::size_t route, QueuedRequest parcel);
    Delivery(const Delivery&) = delete;
    Delivery& operator=(const Delivery&) = delete;

    Task<void> run();

 private:
    enum class Turn : std::uint8_t { ours, overtaken, none };

    Task<Turn> take_turn();
    Task<void> send();
    Task<bool> announce();
    Task<void> follow(AttemptResult ending);
    Task<void> drop();
    Task<void> put_back();
    /// Without a time the request is given up.
    store::Reschedule postponement(std::optional<std::chrono::milliseconds> after, std::string reason) const;
    Task<store::StoreResult<store::WriteResult>> tell(store::Reschedule postponement);
    /// Says what becomes of the request, for as long as it takes the store to hear it.
    Task<void> postpone(store::Reschedule errand);
    void write_report(telemetry::Metrics::Delivery result);
    const core::Policy& policy() const { return *request_.route.policy; }

    std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
    proxy::Worker& worker_;
    async::KeyedSemaphore& lanes_;
    std::shared_ptr<proxy::WorkerConfig> generation_;
    QueuedRequest parcel_;
    std::int64_t created_ms_;  ///< which life of the key it belongs to
    StoredRequestHead message_;
    net::Spool body_{kept_content_max};
    net::BufferedStream nobody_;
    proxy::Downstream client_;
    telemetry::RequestInfo report_;
    proxy::RequestContext request_;
};

/// Lets go of a claim for which nothing was sent: the outcome is as open as before, and the request is taken up again
/// by whoever has room first. That the claim is over the store learns at the latest when the lease has passed.
Task<void> put_back(proxy::Worker& worker, ActiveClaim held, store::Reschedule::Tries tries);

}  // namespace oncegate::idempotency
