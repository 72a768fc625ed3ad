#pragma once
// Queues all store calls of one io_context, groups operations into batches, and runs them on a pool of connections.
// The next batch accumulates while the previous one commits, so an idle store adds no delay and a busy store gets large
// batches. Commands and retries never occupy the whole pool. With one connection, they get about half of its time.
// If more than a batch is queued, the writes of running attempts go first, and clients take turns with the rest.

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <string_view>

#include "async/task.hpp"
#include "store/backend.hpp"
#include "store/call_queue.hpp"

namespace oncegate::store {

/// Receives batcher events for metrics and logging. All calls are made on the batcher's thread.
class StoreObserver {
 public:
    virtual ~StoreObserver() = default;
    /// Called when a call has a result. `operation` is the name of the call.
    virtual void operation_done(std::string_view operation, std::chrono::nanoseconds total_time) = 0;
    /// Called when an operation or command leaves the queue to run.
    virtual void operation_waited(std::chrono::nanoseconds queue_time) = 0;
    /// Called after each batch, and with 0 operations after each command.
    virtual void batch_done(std::size_t operations, const BackendWork& work) = 0;
    virtual void on_error(const StoreError& error) = 0;
};

/// Creates a store that runs its calls on backends of `database`, which must outlive the store and its io_context.
///
/// A call that times out in the queue is removed and fails with Certainty::not_applied. One that times out while it is
/// running fails with Certainty::uncertain. Its late result is discarded, but later operations on the same record still
/// wait for it. A call that fails with Kind::locked is retried with backoff, apart from new calls, until it times out.
///
/// If `connect` is set, it creates the backends instead of Database::connect().
std::unique_ptr<Store> make_batched_store(Executor executor, Database& database, BatcherLimits limits,
                                          StoreObserver& observer,
                                          std::function<std::unique_ptr<Backend>()> connect = {});

}  // namespace oncegate::store
