#include "store/batcher.hpp"

#include <boost/asio/co_spawn.hpp>
#include <deque>
#include <exception>
#include <utility>

#include "async/one_shot.hpp"
#include "store/backend_call.hpp"
#include "store/batch_plan.hpp"

namespace oncegate::store {
namespace {

using Clock = std::chrono::steady_clock;

/// A queued operation. Shared by the queue and the coroutine that waits, so that either may go first.
struct Pending {
    Pending(const Executor& executor, Operation what)
        : operation(std::move(what)),
          id(id_of(operation)),
          name(name_of(operation)),
          bytes(bytes_of(operation)),
          queued_at(Clock::now()),
          done(executor) {}

    Operation operation;  ///< moved into its batch when its turn comes
    RecordId id;
    const char* name;
    std::size_t bytes;
    Clock::time_point queued_at;
    async::OneShot<OperationResult> done;
};

StoreError fault_of(StoreError::Kind kind, StoreError::Certainty certainty, std::string detail) {
    return StoreError{kind, certainty, std::move(detail)};
}

/// Queue and backends. Owned by the batcher and by each pump under way, so that a batch that has begun can end in
/// peace.
struct Core {
    Core(Executor runs_on, std::vector<std::unique_ptr<Backend>> made, BatcherLimits bounds, StoreObserver& hears)
        : executor(std::move(runs_on)),
          backends(std::move(made)),
          reported(backends.size()),
          limits(bounds),
          observer(&hears),
          next_expiry(executor) {
        for (std::size_t index = 0; index < backends.size(); ++index) idle.push_back(index);
    }

    Executor executor;
    std::vector<std::unique_ptr<Backend>> backends;
    std::vector<BackendWork> reported;  ///< of each backend, what the observer knows
    std::vector<std::size_t> idle;
    BatcherLimits limits;
    StoreObserver* observer;  ///< null once the batcher is gone
    std::deque<std::shared_ptr<Pending>> queue;
    /// Queued or in a batch, the oldest first; some of them are done, never the first.
    std::deque<std::shared_ptr<Pending>> open;
    std::deque<std::shared_ptr<Question>> questions;
    std::size_t queued_bytes = 0;
    RecordIdSet busy;            ///< ids in a batch under way
    bool pump_starting = false;  ///< one that will look at the queue at the loop's next turn
    bool reachable = false;
    Timer next_expiry;      ///< one for all: set for the oldest operation while there is any
    bool watching = false;  ///< the timer is set
};

/// A connection that failed says so for the whole batch: one such result tells the state of the store.
bool says_unreachable(const StoreError& fault) {
    return fault.kind == StoreError::Kind::unreachable || fault.kind == StoreError::Kind::timeout;
}

/// Gives an operation its result, unless its time has passed and it has one.
void finish(Core& core, Pending& item, OperationResult result) {
    if (item.done.is_set()) return;
    const auto* fault = std::get_if<StoreError>(&result);
    if (fault != nullptr && core.observer) core.observer->fault(*fault);
    if (core.observer) core.observer->operation_done(item.name, Clock::now() - item.queued_at);
    item.done.set(std::move(result));
}

/// The oldest operation that is not done comes first; when there is none, nothing keeps the io_context running.
void forget_done(Core& core) {
    while (!core.open.empty() && core.open.front()->done.is_set()) core.open.pop_front();
    if (core.open.empty()) core.next_expiry.cancel();
}

/// Ends the operations whose time has passed. Both lists are in the order of time.
void expire(Core& core) {
    const auto now = Clock::now();
    const auto is_late = [&](const Pending& item) { return now - item.queued_at >= core.limits.operation_timeout; };
    while (!core.queue.empty() && is_late(*core.queue.front())) {
        const auto item = std::move(core.queue.front());
        core.queue.pop_front();
        core.queued_bytes -= item->bytes;
        finish(core, *item,
               fault_of(StoreError::Kind::timeout, StoreError::Certainty::not_applied,
                        "store.timeout passed while waiting for the store"));
    }
    for (const auto& item : core.open) {
        if (!is_late(*item)) break;
        if (!item->done.is_set()) core.reachable = false;
        finish(core, *item,
               fault_of(StoreError::Kind::timeout, StoreError::Certainty::uncertain,
                        "store.timeout passed while the store was at it"));
    }
    forget_done(core);
}

/// Sees to it that the oldest operation is not forgotten. The timer does not keep the core alive.
void watch_oldest(const std::shared_ptr<Core>& core) {
    if (core->watching || core->open.empty()) return;
    core->watching = true;
    core->next_expiry.expires_at(core->open.front()->queued_at + core->limits.operation_timeout);
    core->next_expiry.async_wait([weak = std::weak_ptr(core)](const boost::system::error_code&) {
        const auto alive = weak.lock();
        if (!alive) return;
        alive->watching = false;
        expire(*alive);
        watch_oldest(alive);
    });
}

void hand_out(Core& core, const std::vector<std::shared_ptr<Pending>>& items, std::vector<OperationResult> results) {
    core.reachable = true;
    for (std::size_t index = 0; index < items.size(); ++index) {
        core.busy.erase(items[index]->id);
        const auto* fault = std::get_if<StoreError>(&results[index]);
        if (fault != nullptr && says_unreachable(*fault)) core.reachable = false;
        finish(core, *items[index], std::move(results[index]));
    }
    forget_done(core);
}

/// The backend's answer, whatever it does: a wrong number of results or an exception becomes a fault of each operation.
Task<std::vector<OperationResult>> apply_safely(Backend& backend, Batch batch) {
    const auto operations = batch.size();
    std::string escaped;
    try {
        auto results = co_await backend.apply(std::move(batch));
        if (results.size() == operations) co_return results;
        escaped = "the backend lost count of its results";
    } catch (const std::exception& error) {
        escaped = error.what();
    }
    const OperationResult fault = fault_of(StoreError::Kind::unreachable, StoreError::Certainty::uncertain, escaped);
    co_return std::vector<OperationResult>(operations, fault);
}

bool has_work(const Core& core) {
    if (!core.questions.empty()) return true;
    for (const auto& item : core.queue)
        if (!core.busy.contains(item->id)) return true;
    return false;
}

Task<void> pump(std::shared_ptr<Core> core, std::size_t index);

/// Sees to it that a free backend looks at the queue. What is queued in the same turn of the loop is gathered by one of
/// them.
void wake_backend(const std::shared_ptr<Core>& core) {
    if (core->idle.empty() || core->pump_starting) return;
    const auto index = core->idle.back();
    core->idle.pop_back();
    core->pump_starting = true;
    // The handler holds the core until the pump has ended; a pump lets nothing escape.
    asio::co_spawn(core->executor, pump(core, index), [core](const std::exception_ptr&) {});
}

void report_work(Core& core, std::size_t index, std::size_t operations) {
    const auto work = core.backends[index]->work();
    auto& before = core.reported[index];
    const BackendWork since{work.statements - before.statements, work.round_trips - before.round_trips};
    before = work;
    if (core.observer) core.observer->batch_done(operations, since);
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
    const auto begun = Clock::now();
    for (const auto& item : items) {
        if (core->observer) core->observer->operation_waited(begun - item->queued_at);
        core->queued_bytes -= item->bytes;
        core->busy.insert(item->id);
        batch.push_back(std::move(item->operation));
    }
    if (has_work(*core)) wake_backend(core);
    auto results = co_await apply_safely(backend, std::move(batch));
    report_work(*core, index, items.size());
    hand_out(*core, items, std::move(results));
}

Task<void> put_question(Core& core, Backend& backend) {
    const auto question = std::move(core.questions.front());
    core.questions.pop_front();
    const bool answered = co_await question->put(backend);
    if (answered) core.reachable = true;
}

/// Runs one backend until nothing is left for it.
Task<void> pump(std::shared_ptr<Core> core, std::size_t index) {
    core->pump_starting = false;
    auto& backend = *core->backends[index];
    while (has_work(*core)) {
        co_await run_batch(core, index);
        if (!core->questions.empty()) co_await put_question(*core, backend);
    }
    core->idle.push_back(index);
}

template <class T>
StoreResult<T> unwrap(OperationResult result) {
    if (auto* fault = std::get_if<StoreError>(&result)) return std::move(*fault);
    if (auto* value = std::get_if<T>(&result)) return std::move(*value);
    return fault_of(StoreError::Kind::refused, StoreError::Certainty::uncertain,
                    "the backend answered another question");
}

class BatchedStore final : public Store {
 public:
    BatchedStore(Executor executor, std::vector<std::unique_ptr<Backend>> backends, BatcherLimits limits,
                 StoreObserver& observer)
        : core_(std::make_shared<Core>(std::move(executor), std::move(backends), limits, observer)) {}

    ~BatchedStore() override {
        core_->observer = nullptr;
        for (const auto& item : std::exchange(core_->queue, {})) item->done.set(closed_fault());
        forget_done(*core_);
        for (const auto& question : std::exchange(core_->questions, {})) question->drop();
    }
    BatchedStore(const BatchedStore&) = delete;
    BatchedStore& operator=(const BatchedStore&) = delete;

    Task<StoreResult<ClaimOutcome>> claim(Claim operation) override {
        return submit<ClaimOutcome>(Operation(std::move(operation)));
    }
    Task<StoreResult<WriteResult>> complete(Complete operation) override {
        return submit<WriteResult>(Operation(std::move(operation)));
    }
    Task<StoreResult<WriteResult>> release(Release operation) override {
        return submit<WriteResult>(Operation(std::move(operation)));
    }
    Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown operation) override {
        return submit<WriteResult>(Operation(std::move(operation)));
    }
    Task<StoreResult<WriteResult>> renew(Renew operation) override {
        return submit<WriteResult>(Operation(std::move(operation)));
    }
    Task<StoreResult<WriteResult>> put_chunk(PutChunk operation) override {
        return submit<WriteResult>(Operation(std::move(operation)));
    }
    Task<StoreResult<std::optional<Record>>> lookup(Lookup operation) override {
        return submit<std::optional<Record>>(Operation(std::move(operation)));
    }
    Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk operation) override {
        return submit<std::optional<std::string>>(Operation(std::move(operation)));
    }
    Task<StoreResult<WriteResult>> withdraw(Delete operation) override {
        return submit<WriteResult>(Operation(std::move(operation)));
    }

    Task<StoreResult<CommandResult>> run(Command errand) override {
        return put<StoreResult<CommandResult>>(
            [what = std::move(errand)](Backend& backend) mutable { return backend.run(std::move(what)); });
    }
    Task<StoreResult<Reaped>> reap(std::size_t limit) override {
        return put<StoreResult<Reaped>>([limit](Backend& backend) { return backend.reap(limit); });
    }
    Task<StoreResult<Invalidations>> withdrawn() override {
        return put<StoreResult<Invalidations>>([](Backend& backend) { return backend.withdrawn(); });
    }

    Task<std::string> probe() override {
        const auto core = core_;
        QuestionOf<std::string>::Put question = [](Backend& backend) { return backend.probe(); };
        auto complaint = co_await put<std::string>(std::move(question));
        if (!complaint.empty()) core->reachable = false;
        co_return complaint;
    }

    bool reachable() const override { return core_->reachable; }

 private:
    /// Touches the batcher only before it waits: the batcher may be gone when the result comes.
    template <class T>
    Task<StoreResult<T>> submit(Operation operation) {
        auto item = std::make_shared<Pending>(core_->executor, std::move(operation));
        if (core_->queue.size() >= core_->limits.queue_operations ||
            core_->queued_bytes + item->bytes > core_->limits.queue_bytes) {
            auto full =
                fault_of(StoreError::Kind::overloaded, StoreError::Certainty::not_applied, "the store's queue is full");
            core_->observer->fault(full);
            co_return full;
        }
        core_->queued_bytes += item->bytes;
        core_->queue.push_back(item);
        core_->open.push_back(item);
        watch_oldest(core_);
        wake_backend(core_);
        auto result = co_await item->done.get();
        co_return unwrap<T>(std::move(result));
    }

    /// Touches the batcher only before it waits, likewise.
    template <class Answer>
    Task<Answer> put(typename QuestionOf<Answer>::Put how) {
        auto question = std::make_shared<QuestionOf<Answer>>(core_->executor, std::move(how));
        core_->questions.push_back(question);
        wake_backend(core_);
        co_return co_await question->answer.get();
    }

    std::shared_ptr<Core> core_;
};

}  // namespace

std::unique_ptr<Store> make_batched_store(Executor executor, std::vector<std::unique_ptr<Backend>> backends,
                                          BatcherLimits limits, StoreObserver& observer) {
    return std::make_unique<BatchedStore>(std::move(executor), std::move(backends), limits, observer);
}

}  // namespace oncegate::store
