#pragma once
// The per-thread state of the proxy.

#include "idempotency/delivery/scheduler.hpp"

namespace oncegate::server {

class Connection;

/// The number of refused connections per worker that may wait for their client.
inline constexpr std::size_t max_refused_connections = 64;

/// The store, configuration and tasks of one worker thread. `tasks` must be empty before destruction. Not thread-safe.
struct Worker {
    Worker(Executor executor, proxy::ProcessContext& process_context, idempotency::SharedState& shared,
           std::shared_ptr<const proxy::ConfigSnapshot> snapshot, std::unique_ptr<store::Store> worker_store,
           proxy::WorkerIndex worker_index);

    /// Uses `snapshot` for requests that start from now on.
    void apply_config(std::shared_ptr<const proxy::ConfigSnapshot> snapshot);

    proxy::ProcessContext& process;
    proxy::WorkerIndex index;
    async::OverloadManager overload;
    std::list<Connection*> refused_connections;  ///< Accepted only to send a 503. The oldest is first.
    std::unique_ptr<store::Store> store;
    std::shared_ptr<proxy::WorkerConfig> config;
    async::TaskSet tasks;  ///< Connections, pending writes and deliveries. A drain waits for them.
    async::Event draining;
    idempotency::Engine engine;
    idempotency::DeliveryScheduler deliveries;
};

}  // namespace oncegate::server
