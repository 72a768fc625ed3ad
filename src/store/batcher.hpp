#pragma once
// Groups operations into batches. The next batch accumulates while the previous one commits, so an idle store adds no
// delay and a busy store gets large batches. Each io_context has one batcher with one or more backends.

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <string_view>
#include <vector>

#include "async/task.hpp"
#include "store/backend.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// Receives batcher events for metrics and logging. All calls are made on the batcher's thread.
class StoreObserver {
 public:
    virtual ~StoreObserver() = default;
    virtual void operation_done(std::string_view operation, std::chrono::nanoseconds total_time) = 0;
    /// Called when an operation moves from the queue into a batch.
    virtual void operation_waited(std::chrono::nanoseconds queue_time) = 0;
    /// Called after each batch. `work` also includes any backend calls made since the previous batch.
    virtual void batch_done(std::size_t operations, const BackendWork& work) = 0;
    virtual void on_error(const StoreError& error) = 0;
};

struct BatcherLimits {
    std::size_t batch_operations = 128;     ///< maximum operations per batch
    std::size_t batch_bytes = 4U << 20;     ///< maximum estimated bytes per batch
    std::size_t queue_operations = 10'000;  ///< maximum queued operations; more fail as `overloaded`
    std::size_t queue_bytes = 64U << 20;    ///< maximum queued bytes; more fail as `overloaded`
    milliseconds operation_timeout{2000};   ///< store.timeout, which includes time in the queue
};

/// Creates a store that batches operations over `backends`. An operation that times out in the queue is removed and
/// fails with Certainty::not_applied. One that times out in a running batch fails with Certainty::uncertain. Its late
/// result is discarded, but later operations on the same record still wait for that batch.
std::unique_ptr<Store> make_batched_store(Executor executor, std::vector<std::unique_ptr<Backend>> backends,
                                          BatcherLimits limits, StoreObserver& observer);

}  // namespace oncegate::store
