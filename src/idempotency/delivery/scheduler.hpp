#pragma once
// Sends requests without their clients: messages that were just taken in, and kept requests whose time has come
// (`completer`, `delivery: async`). Instances share the latter by the store, which gives each to one of them at a time.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "async/keyed_semaphore.hpp"
#include "async/task.hpp"
#include "core/policy/policy.hpp"
#include "store/store.hpp"

namespace oncegate::proxy {
struct Worker;
}

namespace oncegate::idempotency {

struct ActiveClaim;
struct QueuedRequest;

/// Not thread-safe. Its deliveries are tasks of the worker, which a drain waits for.
class DeliveryScheduler {
 public:
    explicit DeliveryScheduler(proxy::Worker& worker);

    /// Delivers a message under the claim that it came with, in the background. When there is no room for it, it waits
    /// in the store instead.
    void begin(QueuedRequest message);

    /// Looks for requests whose time has come, where some route keeps requests or did; ends by cancellation.
    Task<void> run(std::chrono::milliseconds look_every = std::chrono::seconds(1));

    /// Another configuration is in force.
    void wake() { wake_.cancel(); }

 private:
    /// What is at work for one upstream.
    struct Share {
        std::size_t requests = 0;
        std::uint64_t bytes = 0;
    };
    /// Counts a delivery and its bytes for as long as it lives.
    class Load;

    bool has_room(const std::string& upstream) const;
    /// Routes whose upstreams have none: what is theirs stays in the store, in its place.
    std::vector<std::string> full_routes() const;
    bool is_wanted();
    Task<void> take_due();
    /// Where the part of what is due ends that is looked through next; nothing: it is the last one.
    Task<store::StoreResult<store::FindScanBound::Output>> end_of_part(const store::DequeueDue& wanted) const;
    Task<void> look_into(store::DueRequest due);
    Task<std::optional<QueuedRequest>> take_over(const core::Policy& policy, store::DueRequest& due,
                                                 const store::Record& standing);
    Task<void> let_go_of_new_life(const store::DueRequest& due, ActiveClaim held);
    Task<void> look_again(const store::DueRequest& due, std::chrono::milliseconds pause);
    Task<void> without_route(const store::DueRequest& due);
    Task<void> deliver_new(QueuedRequest message);

    proxy::Worker& worker_;
    async::KeyedSemaphore lanes_;
    Timer wake_;
    std::map<std::string, Share> shares_;  ///< by upstream
    std::int64_t passed_over_ms_ = 0;      ///< what fell due before was looked through, and is for full upstreams
    bool has_kept_ = false;                ///< some route of this process kept requests, now or before a reload
};

}  // namespace oncegate::idempotency
