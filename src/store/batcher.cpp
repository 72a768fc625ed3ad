#include "store/batcher.hpp"

#include <boost/asio/co_spawn.hpp>
#include <deque>
#include <exception>
#include <functional>
#include <stdexcept>
#include <utility>

#include "async/one_shot.hpp"
#include "store/batch_plan.hpp"

namespace oncegate::store {
namespace {

using Clock = std::chrono::steady_clock;

/// A queued operation. The queue and the waiting coroutine share ownership, because either may be destroyed first.
struct Pending {
    Pending(const Executor& executor, Operation&& op)
        : operation(std::move(op)),
          id(operation_id(operation)),
          name(operation_name(operation)),
          bytes(estimated_size(operation)),
          done(executor) {}

    Operation operation;  ///< moved into the batch when the batch starts
    RecordId id;
    const char* name;
    std::size_t bytes;
    Clock::time_point queued_at;
    async::OneShot<OperationResult> done;
};

StoreError shutdown_error() { return not_applied(StoreError::Kind::unreachable, "the store is shut down"); }

/// A backend call that runs between two batches: a command, an expiry step, an invalidation poll or a probe.
struct BackendCall {
    virtual ~BackendCall() = default;
    /// Delivers the result to the caller and returns whether the call succeeded.
    virtual Task<bool> run(Backend& backend) = 0;
    virtual void fail(StoreError error) = 0;
};

template <class T>
struct TypedCall final : BackendCall {
    using Function = std::function<Task<StoreResult<T>>(Backend&)>;
    TypedCall(const Executor& executor, Function call) : function(std::move(call)), done(executor) {}

    Task<bool> run(Backend& backend) override {
        auto result = co_await function(backend);
        const bool succeeded = result.has_value();
        done.set(std::move(result));
        co_return succeeded;
    }
    void fail(StoreError error) override { done.set(std::move(error)); }

    Function function;
    async::OneShot<StoreResult<T>> done;
};

/// The batcher's queue and backends. Each worker coroutine (run_worker) shares ownership of this state, so a batch in
/// progress can finish after the batcher is destroyed.
struct Core {
    Core(Executor loop_executor, std::vector<std::unique_ptr<Backend>> all_backends, BatcherLimits batcher_limits,
         StoreObserver& metrics)
        : executor(std::move(loop_executor)),
          backends(std::move(all_backends)),
          reported(backends.size()),
          limits(batcher_limits),
          observer(&metrics),
          next_expiry(executor) {
        for (std::size_t index = 0; index < backends.size(); ++index) idle.push_back(index);
    }

    Executor executor;
    std::vector<std::unique_ptr<Backend>> backends;
    std::vector<BackendWork> reported;  ///< for each backend, the counters last reported to the observer
    std::vector<std::size_t> idle;
    BatcherLimits limits;
    StoreObserver* observer;  ///< null after the batcher is destroyed
    std::deque<std::shared_ptr<Pending>> queue;
    /// Queued and running operations, oldest first. Finished operations are removed when they reach the front.
    std::deque<std::shared_ptr<Pending>> outstanding;
    std::deque<std::shared_ptr<BackendCall>> calls;
    std::size_t queued_bytes = 0;
    RecordIdSet busy;              ///< IDs in the running batches
    bool worker_starting = false;  ///< a worker is scheduled but has not read the queue yet
    bool reachable = false;
    Timer next_expiry;  ///< fires when the oldest outstanding operation times out
    bool timer_armed = false;
};

/// Returns whether the error means that the whole store is unavailable.
bool is_connection_error(const StoreError& error) {
    return error.kind == StoreError::Kind::unreachable || error.kind == StoreError::Kind::timeout;
}

/// Delivers the result of an operation, unless the operation has already timed out.
void finish(Core& core, Pending& item, OperationResult result) {
    if (item.done.is_set()) return;
    const auto* error = std::get_if<StoreError>(&result);
    if (error != nullptr && core.observer) core.observer->on_error(*error);
    if (core.observer) core.observer->operation_done(item.name, Clock::now() - item.queued_at);
    item.done.set(std::move(result));
}

/// Removes finished operations from the front of `outstanding`. Cancels the timer if none remain, so that it does not
/// keep the io_context running.
void pop_finished(Core& core) {
    while (!core.outstanding.empty() && core.outstanding.front()->done.is_set()) core.outstanding.pop_front();
    if (core.outstanding.empty()) core.next_expiry.cancel();
}

/// Fails the operations that have timed out. Relies on `queue` and `outstanding` being ordered by enqueue time.
void expire(Core& core) {
    const auto now = Clock::now();
    const auto is_timed_out = [&](const Pending& item) {
        return now - item.queued_at >= core.limits.operation_timeout;
    };
    while (!core.queue.empty() && is_timed_out(*core.queue.front())) {
        const auto item = std::move(core.queue.front());
        core.queue.pop_front();
        core.queued_bytes -= item->bytes;
        finish(core, *item,
               not_applied(StoreError::Kind::timeout, "store.timeout expired while the operation was queued"));
    }
    for (const auto& item : core.outstanding) {
        if (!is_timed_out(*item)) break;
        if (!item->done.is_set()) core.reachable = false;
        finish(core, *item,
               maybe_applied(StoreError::Kind::timeout, "store.timeout expired while the operation was running"));
    }
    pop_finished(core);
}

/// Arms the timer to fire when the oldest unfinished operation times out. The handler holds a weak reference, so a
/// pending timer does not keep `core` alive.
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

void deliver_results(Core& core, const std::vector<std::shared_ptr<Pending>>& items,
                     std::vector<OperationResult> results) {
    core.reachable = true;
    for (std::size_t index = 0; index < items.size(); ++index) {
        core.busy.erase(items[index]->id);
        const auto* error = std::get_if<StoreError>(&results[index]);
        if (error != nullptr && is_connection_error(*error)) core.reachable = false;
        finish(core, *items[index], std::move(results[index]));
    }
    pop_finished(core);
}

bool has_work(const Core& core) {
    if (!core.calls.empty()) return true;
    for (const auto& item : core.queue)
        if (!core.busy.contains(item->id)) return true;
    return false;
}

Task<void> run_worker(std::shared_ptr<Core> core, std::size_t index);

/// Starts a worker coroutine on an idle backend. Operations queued in the same event loop iteration share one worker.
void wake_backend(const std::shared_ptr<Core>& core) {
    if (core->idle.empty() || core->worker_starting) return;
    const auto index = core->idle.back();
    core->idle.pop_back();
    core->worker_starting = true;
    // The completion handler keeps `core` alive until the worker ends. The worker handles its own exceptions.
    asio::co_spawn(core->executor, run_worker(core, index), [core](const std::exception_ptr&) {});
}

void report_work(Core& core, std::size_t index, std::size_t operations) {
    const auto work = core.backends[index]->work();
    auto& previous = core.reported[index];
    const BackendWork delta{work.statements - previous.statements, work.round_trips - previous.round_trips};
    previous = work;
    if (core.observer) core.observer->batch_done(operations, delta);
}

Task<void> run_batch(const std::shared_ptr<Core>& core, std::size_t index) {
    auto& backend = *core->backends[index];
    BatchBounds bounds;
    bounds.operations = core->limits.batch_operations;
    bounds.bytes = core->limits.batch_bytes;
    const auto items = take_batch(core->queue, core->busy, bounds);
    if (items.empty()) co_return;
    Batch batch;
    batch.reserve(items.size());
    const auto start = Clock::now();
    for (const auto& item : items) {
        if (core->observer) core->observer->operation_waited(start - item->queued_at);
        core->queued_bytes -= item->bytes;
        core->busy.insert(item->id);
        batch.push_back(std::move(item->operation));
    }
    if (has_work(*core)) wake_backend(core);
    std::vector<OperationResult> results;
    try {
        results = co_await backend.apply(std::move(batch));
        if (results.size() != items.size())
            throw std::logic_error(
                "the store backend did not return exactly one result for each operation in the batch");
    } catch (const std::exception& error) {
        results.assign(items.size(), maybe_applied(StoreError::Kind::unreachable, error.what()));
    }
    report_work(*core, index, items.size());
    deliver_results(*core, items, std::move(results));
}

Task<void> run_next_call(Core& core, Backend& backend) {
    const auto call = std::move(core.calls.front());
    core.calls.pop_front();
    try {
        const bool succeeded = co_await call->run(backend);
        if (succeeded) core.reachable = true;
    } catch (const std::exception& error) {
        call->fail(maybe_applied(StoreError::Kind::unreachable, error.what()));
    }
}

/// Runs batches and calls on one backend until no runnable work remains.
Task<void> run_worker(std::shared_ptr<Core> core, std::size_t index) {
    core->worker_starting = false;
    auto& backend = *core->backends[index];
    while (has_work(*core)) {
        co_await run_batch(core, index);
        if (!core->calls.empty()) co_await run_next_call(*core, backend);
    }
    core->idle.push_back(index);
}

template <class T>
StoreResult<T> unwrap(OperationResult&& result) {
    if (auto* error = std::get_if<StoreError>(&result)) return std::move(*error);
    if (auto* value = std::get_if<T>(&result)) return std::move(*value);
    return maybe_applied(StoreError::Kind::rejected, "the backend returned an unexpected result type");
}

class BatchedStore final : public Store {
 public:
    BatchedStore(Executor executor, std::vector<std::unique_ptr<Backend>> backends, BatcherLimits limits,
                 StoreObserver& observer)
        : core_(std::make_shared<Core>(std::move(executor), std::move(backends), limits, observer)) {}

    ~BatchedStore() override {
        core_->observer = nullptr;
        for (const auto& item : std::exchange(core_->queue, {})) item->done.set(shutdown_error());
        pop_finished(*core_);
        for (const auto& call : std::exchange(core_->calls, {})) call->fail(shutdown_error());
    }
    BatchedStore(const BatchedStore&) = delete;
    BatchedStore& operator=(const BatchedStore&) = delete;

    Task<StoreResult<ClaimOutcome>> claim(Claim op) override { return submit<ClaimOutcome>(std::move(op)); }
    Task<StoreResult<WriteResult>> complete(Complete op) override { return submit<WriteResult>(std::move(op)); }
    Task<StoreResult<WriteResult>> release(Release op) override { return submit<WriteResult>(op); }
    Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown op) override { return submit<WriteResult>(std::move(op)); }
    Task<StoreResult<WriteResult>> renew(Renew op) override { return submit<WriteResult>(op); }
    Task<StoreResult<WriteResult>> put_chunk(PutChunk op) override { return submit<WriteResult>(std::move(op)); }
    Task<StoreResult<std::optional<Record>>> lookup(Lookup op) override { return submit<std::optional<Record>>(op); }
    Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk op) override {
        return submit<std::optional<std::string>>(op);
    }
    Task<StoreResult<WriteResult>> delete_record(Delete op) override { return submit<WriteResult>(std::move(op)); }

    Task<StoreResult<CommandResult>> run(Command command) override {
        return submit_call<CommandResult>(
            [pending = std::move(command)](Backend& backend) mutable { return backend.run(std::move(pending)); });
    }
    Task<StoreResult<Reaped>> reap(std::size_t limit) override {
        return submit_call<Reaped>([limit](Backend& backend) { return backend.reap(limit); });
    }
    Task<StoreResult<Invalidations>> invalidations() override {
        return submit_call<Invalidations>(&Backend::invalidations);
    }

    Task<Result<void, Error>> probe() override {
        const auto core = core_;
        auto call = submit_call<void>(&Backend::probe);
        const auto result = co_await std::move(call);
        if (result) co_return Result<void, Error>();
        core->reachable = false;
        co_return Error{result.error().detail};
    }

    bool reachable() const override { return core_->reachable; }

 private:
    /// Moves the operation directly into its queue entry, so that no coroutine frame holds a copy.
    template <class T>
    Task<StoreResult<T>> submit(Operation&& operation) {
        return enqueue<T>(std::make_shared<Pending>(core_->executor, std::move(operation)));
    }

    /// Queues an operation and awaits its result. The batcher may be destroyed before the result arrives, so this
    /// function must not access members after suspending.
    template <class T>
    Task<StoreResult<T>> enqueue(std::shared_ptr<Pending> item) {
        item->queued_at = Clock::now();
        if (core_->queue.size() >= core_->limits.queue_operations ||
            core_->queued_bytes + item->bytes > core_->limits.queue_bytes) {
            auto full = not_applied(StoreError::Kind::overloaded, "the store queue is full");
            core_->observer->on_error(full);
            co_return full;
        }
        core_->queued_bytes += item->bytes;
        core_->queue.push_back(item);
        core_->outstanding.push_back(item);
        arm_timeout(core_);
        wake_backend(core_);
        auto result = co_await item->done.get();
        co_return unwrap<T>(std::move(result));
    }

    /// Queues a backend call and awaits its result. Like enqueue(), it must not access members after suspending.
    template <class T>
    Task<StoreResult<T>> submit_call(typename TypedCall<T>::Function function) {
        auto call = std::make_shared<TypedCall<T>>(core_->executor, std::move(function));
        core_->calls.push_back(call);
        wake_backend(core_);
        co_return co_await call->done.get();
    }

    std::shared_ptr<Core> core_;
};

}  // namespace

std::unique_ptr<Store> make_batched_store(Executor executor, std::vector<std::unique_ptr<Backend>> backends,
                                          BatcherLimits limits, StoreObserver& observer) {
    return std::make_unique<BatchedStore>(std::move(executor), std::move(backends), limits, observer);
}

}  // namespace oncegate::store
