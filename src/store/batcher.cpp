#include "store/batcher.hpp"

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <deque>
#include <exception>
#include <optional>
#include <stdexcept>
#include <utility>
#include <vector>

#include "base/clock.hpp"
#include "store/batch_plan.hpp"

namespace oncegate::store {
namespace {

using Clock = base::SteadyClock;

/// After a batch, queued commands run for as long as that batch took, but at least this long. A command is never
/// interrupted, so the last one may exceed the time.
constexpr milliseconds command_time_min{5};

/// A submitted call. The queue and the waiting coroutine share ownership, because either may be destroyed first.
struct Pending {
    Pending(const Executor& executor, Call&& submitted)
        : call(std::move(submitted)),
          is_batched(store::is_batched(call)),
          id(is_batched ? record_id(call) : RecordId{}),
          bytes(estimated_size(call)),
          finished(executor, Timer::time_point::max()) {}

    Call call;  ///< its contents are moved to the backend when it starts
    bool is_batched;
    RecordId id;  ///< set only if the call is batched
    std::size_t bytes;
    Clock::time_point queued_at;
    std::optional<CallResult> result;
    Timer finished;  ///< cancelled when `result` is set
};

using Queue = std::deque<std::shared_ptr<Pending>>;
using Items = std::vector<std::shared_ptr<Pending>>;

struct Connection {
    std::unique_ptr<Backend> backend;
    BackendWork reported{};  ///< the counters last reported to the observer
};

/// The batcher's queue and backends. Each worker coroutine (run_worker) shares ownership of this state, so a batch in
/// progress can finish after the batcher is destroyed.
struct Core {
    Core(Executor loop_executor, Database& store_database, BatcherLimits batcher_limits, StoreObserver& metrics)
        : executor(std::move(loop_executor)),
          database(store_database),
          limits(batcher_limits),
          observer(&metrics),
          next_expiry(executor) {
        while (connections.size() < limits.connections) add_connection();
    }

    void add_connection() { idle.push_back(&connections.emplace_back(Connection{database.connect(executor)})); }
    bool is_distributed() const { return connections.front().backend->is_distributed(); }

    Executor executor;
    Database& database;
    std::deque<Connection> connections;  ///< a deque keeps references valid when it grows
    std::vector<Connection*> idle;       ///< used as a stack, so that a light load opens few connections
    BatcherLimits limits;
    StoreObserver* observer;  ///< null after the batcher is destroyed
    /// The queued calls of each kind, oldest first. The queue limits apply to both together.
    Queue operations, commands;
    /// Queued and running calls, oldest first. Finished calls are removed when they reach the front.
    Queue outstanding;
    std::size_t queued_bytes = 0;
    RecordIdSet busy;              ///< IDs in the running batches
    bool worker_starting = false;  ///< a worker is scheduled but has not read the queue yet
    bool reachable = false;
    Timer next_expiry;  ///< fires when the oldest outstanding call times out
    bool timer_armed = false;
};

/// Returns whether the error means that the whole store is unavailable.
bool is_connection_error(const StoreError& error) {
    return error.kind == StoreError::Kind::unreachable || error.kind == StoreError::Kind::timeout ||
           error.kind == StoreError::Kind::incompatible;
}

/// Delivers the result of a call, unless the call has already timed out.
void finish(Core& core, Pending& item, CallResult&& result) {
    const auto* error = std::get_if<StoreError>(&result);
    if (error != nullptr) core.database.refuse_if_incompatible(*error);
    if (item.result) return;
    // Other commands do not count, because a slow cleanup or listing can fail while requests are still served.
    if (error != nullptr && std::holds_alternative<Probe>(item.call)) core.reachable = false;
    if (error != nullptr && core.observer) core.observer->on_error(*error);
    if (core.observer) core.observer->operation_done(call_name(item.call), Clock::now() - item.queued_at);
    item.result.emplace(std::move(result));
    item.finished.cancel();
}

/// Removes finished calls from the front of `outstanding`. Cancels the timer if none remain, so that it does not keep
/// the io_context running.
void pop_finished(Core& core) {
    while (!core.outstanding.empty() && core.outstanding.front()->result) core.outstanding.pop_front();
    if (core.outstanding.empty()) core.next_expiry.cancel();
}

/// Fails the calls that have timed out. Relies on all queues being ordered by enqueue time.
void expire(Core& core) {
    const auto now = Clock::now();
    const auto is_timed_out = [&](const Pending& item) {
        return now - item.queued_at >= core.limits.operation_timeout;
    };
    for (auto* queue : {&core.operations, &core.commands}) {
        for (; !queue->empty() && is_timed_out(*queue->front()); queue->pop_front()) {
            core.queued_bytes -= queue->front()->bytes;
            finish(core, *queue->front(),
                   not_applied(StoreError::Kind::timeout, "store.timeout expired while the operation was queued"));
        }
    }
    for (const auto& item : core.outstanding) {
        if (!is_timed_out(*item)) break;
        if (!item->result && item->is_batched) core.reachable = false;
        finish(core, *item,
               maybe_applied(StoreError::Kind::timeout, "store.timeout expired while the operation was running"));
    }
    pop_finished(core);
}

/// Arms the timer to fire when the oldest unfinished call times out. The handler holds a weak reference, so a pending
/// timer does not keep `core` alive.
void arm_timeout(const std::shared_ptr<Core>& core) {
    if (core->timer_armed || core->outstanding.empty()) return;
    core->timer_armed = true;
    core->next_expiry.expires_at(core->outstanding.front()->queued_at + core->limits.operation_timeout);
    core->next_expiry.async_wait([weak = std::weak_ptr(core)](const boost::system::error_code&) {
        const auto locked = weak.lock();
        if (!locked) return;
        locked->timer_armed = false;
        expire(*locked);
        arm_timeout(locked);
    });
}

void deliver_results(Core& core, const Items& items, std::vector<CallResult> results) {
    const bool is_batched = items.front()->is_batched;
    if (is_batched || !std::holds_alternative<StoreError>(results.front())) core.reachable = true;
    for (std::size_t index = 0; index < items.size(); ++index) {
        if (is_batched) core.busy.erase(items[index]->id);
        const auto* error = std::get_if<StoreError>(&results[index]);
        if (is_batched && error != nullptr && is_connection_error(*error)) core.reachable = false;
        finish(core, *items[index], std::move(results[index]));
    }
    pop_finished(core);
}

bool has_work(const Core& core) {
    if (!core.commands.empty()) return true;
    for (const auto& item : core.operations)
        if (!core.busy.contains(item->id)) return true;
    return false;
}

Task<void> run_worker(std::shared_ptr<Core> core, Connection& connection);

/// Starts a worker coroutine on an idle backend. Calls queued in the same event loop iteration share one worker.
void wake_backend(const std::shared_ptr<Core>& core) {
    if (core->worker_starting) return;
    if (core->idle.empty()) {
        if (core->connections.size() >= core->limits.distributed_connections || !core->is_distributed()) return;
        core->add_connection();
    }
    auto& connection = *core->idle.back();
    core->idle.pop_back();
    core->worker_starting = true;
    // The completion handler keeps `core` alive until the worker ends. The worker handles its own exceptions.
    asio::co_spawn(core->executor, run_worker(core, connection), [core](const std::exception_ptr&) {});
}

void report_work(Core& core, Connection& connection, std::size_t operations) {
    const auto work = connection.backend->work();
    const auto previous = std::exchange(connection.reported, work);
    const BackendWork delta{work.statements - previous.statements, work.round_trips - previous.round_trips};
    if (core.observer) core.observer->batch_done(operations, delta);
}

Items take_operations(Core& core) {
    BatchBounds bounds;
    bounds.operations = core.is_distributed() ? 1 : core.limits.batch_operations;
    bounds.bytes = core.limits.batch_bytes;
    auto items = take_batch(core.operations, core.busy, bounds);
    for (const auto& item : items) core.busy.insert(item->id);
    return items;
}

Items take_command(Core& core) {
    Items items{std::move(core.commands.front())};
    core.commands.pop_front();
    return items;
}

/// Runs calls that left the queue at the time `start`.
Task<void> run_batch(const std::shared_ptr<Core>& core, Connection& connection, Items items, Clock::time_point start) {
    if (items.empty()) co_return;
    Batch batch;
    batch.reserve(items.size());
    for (const auto& item : items) {
        if (core->observer) core->observer->operation_waited(start - item->queued_at);
        core->queued_bytes -= item->bytes;
        batch.push_back(std::move(item->call));
    }
    if (has_work(*core)) wake_backend(core);
    std::vector<CallResult> results;
    try {
        results = co_await connection.backend->apply(batch);
        if (results.size() != items.size())
            throw std::logic_error(
                "the store backend did not return exactly one result for each operation in the batch");
    } catch (const std::exception& error) {
        results.assign(items.size(), maybe_applied(StoreError::Kind::unreachable, error.what()));
    }
    report_work(*core, connection, items.front()->is_batched ? items.size() : 0);
    deliver_results(*core, items, std::move(results));
}

/// Runs batches and commands on one backend until no runnable work remains.
Task<void> run_worker(std::shared_ptr<Core> core, Connection& connection) {
    core->worker_starting = false;
    while (has_work(*core)) {
        const auto start = Clock::now();
        co_await run_batch(core, connection, take_operations(*core), start);
        if (core->commands.empty()) continue;
        const auto now = Clock::now();
        const auto until = now + std::max<Clock::duration>(now - start, command_time_min);
        do {
            co_await run_batch(core, connection, take_command(*core), Clock::now());
        } while (!core->commands.empty() && Clock::now() < until);
    }
    core->idle.push_back(&connection);
}

class BatchedStore final : public Store {
 public:
    BatchedStore(Executor executor, Database& database, BatcherLimits limits, StoreObserver& observer)
        : core_(std::make_shared<Core>(std::move(executor), database, limits, observer)) {}

    ~BatchedStore() override {
        core_->observer = nullptr;
        for (auto* queue : {&core_->operations, &core_->commands}) {
            for (const auto& item : std::exchange(*queue, {}))
                finish(*core_, *item, not_applied(StoreError::Kind::unreachable, "the store is shut down"));
        }
        pop_finished(*core_);
    }
    BatchedStore(const BatchedStore&) = delete;
    BatchedStore& operator=(const BatchedStore&) = delete;

    /// Moves the call directly into its queue entry, so that no coroutine frame holds a copy.
    Task<CallResult> submit(Call&& call) override {
        return enqueue(std::make_shared<Pending>(core_->executor, std::move(call)));
    }

    bool reachable() const override { return core_->reachable; }

 private:
    /// Queues a call and awaits its result. The batcher may be destroyed before the result arrives, so this function
    /// must not access members after suspending.
    Task<CallResult> enqueue(std::shared_ptr<Pending> item) {
        if (auto refusal = core_->database.refusal()) {
            core_->reachable = false;
            core_->observer->on_error(*refusal);
            co_return std::move(*refusal);
        }
        if (core_->operations.size() + core_->commands.size() >= core_->limits.queue_operations ||
            core_->queued_bytes + item->bytes > core_->limits.queue_bytes) {
            auto full = not_applied(StoreError::Kind::overloaded, "the store queue is full");
            core_->observer->on_error(full);
            co_return full;
        }
        item->queued_at = Clock::now();
        core_->queued_bytes += item->bytes;
        (item->is_batched ? core_->operations : core_->commands).push_back(item);
        core_->outstanding.push_back(item);
        arm_timeout(core_);
        wake_backend(core_);
        while (!item->result) co_await item->finished.async_wait(as_result);
        co_return std::move(*item->result);
    }

    std::shared_ptr<Core> core_;
};

}  // namespace

std::unique_ptr<Store> make_batched_store(Executor executor, Database& database, BatcherLimits limits,
                                          StoreObserver& observer) {
    return std::make_unique<BatchedStore>(std::move(executor), database, limits, observer);
}

}  // namespace oncegate::store
