#include "store/batcher.hpp"

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <deque>
#include <exception>
#include <map>
#include <optional>
#include <stdexcept>
#include <utility>
#include <vector>

#include "async/fair_queue.hpp"
#include "base/clock.hpp"
#include "store/batch_plan.hpp"

namespace oncegate::store {
namespace {

using Clock = base::SteadyClock;

/// After a batch, queued commands run for as long as that batch took, but at least this long. A command is never
/// interrupted, so the last one may exceed the time.
constexpr milliseconds command_time_min{5};

/// Returns how long the next batch waits for `running` operations before it starts on another connection. Smaller
/// batches cost the database more CPU time, so they are worthwhile only if the network causes much of the wait, or if a
/// batch has stalled. The constants were chosen with tests/bench/shared_database.py.
Clock::duration overlap_delay(std::size_t running, std::chrono::microseconds latency) {
    using namespace std::chrono_literals;
    const auto nearness = 1ms / std::clamp<std::chrono::microseconds>(latency, 100us, 1ms);
    return std::min<Clock::duration>(static_cast<int>(running) * nearness * 150us, 20ms);
}

/// The pool grows slowly, and only while batches succeed, so that a stall of the database does not make all instances
/// open all connections.
constexpr milliseconds connect_interval{500};
constexpr std::chrono::seconds idle_connection_timeout{30};

/// The delay before a locked call is retried is twice the age of the call, up to this limit. The database logs each
/// try.
constexpr milliseconds retry_delay_max{500};

/// Any read can return a body of 256 KiB, which the driver and the result each hold once.
constexpr std::uint64_t read_result_bytes_max = 512U << 10;
/// Smaller batches would make the queue, and with it the memory of the waiting requests, grow.
constexpr std::uint64_t reduced_batch_operations_min = 16;

async::ClientId client_of(const Call& call) {
    const auto client = []<class C>([[maybe_unused]] const C& alternative) {
        if constexpr (requires { alternative.client; })
            return alternative.client;
        else
            return async::ClientId();
    };
    return std::visit(client, call);
}

struct Pending;
using Backlog = async::FairQueue<std::shared_ptr<Pending>>;

/// A submitted call. The queue and the waiting coroutine share ownership, because either may be destroyed first.
struct Pending {
    Pending(const Executor& executor, Call&& submitted)
        : call(std::move(submitted)),
          is_batched(store::is_batched(call)),
          id(is_batched ? record_id(call) : RecordId{}),
          bytes(estimated_size(call)),
          finished(executor, Timer::time_point::max()) {}

    Call call;                     ///< its contents are moved to the backend when it starts
    const Batch* batch = nullptr;  ///< has the call at `position` while it runs, unless the backend has moved it
    std::size_t position = 0;
    bool is_batched;
    RecordId id;  ///< set only if the call is batched
    std::size_t bytes;
    Clock::time_point queued_at;
    std::optional<Backlog::Position> backlog_position;
    bool is_running = false;
    bool met_lock = false;  ///< another transaction has blocked this call, or an earlier one for the same record
    std::optional<CallResult> result;
    Timer finished;  ///< cancelled when `result` is set
};

using Queue = std::deque<std::shared_ptr<Pending>>;
using Items = std::vector<std::shared_ptr<Pending>>;

using Connect = std::function<std::unique_ptr<Backend>()>;

struct Connection {
    std::unique_ptr<Backend> backend;
    BackendWork reported{};  ///< the counters last reported to the observer
    bool is_busy = false;
    Clock::time_point idle_since{};
};

/// The batcher's queue and backends. Each worker coroutine (run_worker) shares ownership of this state, so a batch in
/// progress can finish after the batcher is destroyed.
struct Core {
    Core(Executor loop_executor, Database& store_database, BatcherLimits batcher_limits, StoreObserver& metrics,
         Connect make_backend)
        : executor(std::move(loop_executor)),
          database(store_database),
          connect(std::move(make_backend)),
          limits(std::move(batcher_limits)),
          observer(&metrics),
          next_expiry(executor),
          next_wake(executor) {
        add_connection();
    }

    Connection& add_connection() {
        return connections.emplace_back(Connection{connect ? connect() : database.connect(executor)});
    }

    Executor executor;
    Database& database;
    Connect connect;
    std::deque<Connection> connections;  ///< a deque keeps references valid when it grows
    Clock::time_point next_connect_at{};
    bool may_grow = true;  ///< a batch has ended normally since the last additional connection
    BatcherLimits limits;
    StoreObserver* observer;  ///< null after the batcher is destroyed
    /// The queued calls of each kind. The queue limits apply to these, `backlog` and `retries` together.
    Queue operations, commands;
    Backlog backlog;  ///< the operations of clients that arrived when a whole batch was already queued
    std::multimap<Clock::time_point, std::shared_ptr<Pending>> retries;  ///< locked calls, by the time of their retry
    /// Queued and running calls, oldest first. Finished calls are removed when they reach the front.
    Queue outstanding;
    std::size_t queued_bytes = 0;
    RecordIdSet busy;                    ///< IDs in the running batches and in `retries`
    std::size_t running_operations = 0;  ///< in batches other than retries
    Clock::time_point last_batch_at{};
    std::chrono::microseconds latency{};  ///< the lowest of the open connections when the last batch started
    std::size_t running_background = 0;   ///< the connections that are running a command or a retry
    bool is_retry_running = false;
    bool worker_starting = false;  ///< a worker is scheduled but has not read the queue yet
    bool reachable = false;
    Timer next_expiry;  ///< fires when the oldest outstanding call times out
    bool timer_armed = false;
    Timer next_wake;  ///< fires when queued work may start
    std::optional<Clock::time_point> wake_at;
};

/// Returns whether the error means that the whole store is unavailable.
bool is_connection_error(const StoreError& error) {
    return error.kind == StoreError::Kind::unreachable || error.kind == StoreError::Kind::timeout ||
           error.kind == StoreError::Kind::incompatible;
}

bool saw_record(const Pending& item) {
    const bool is_in_batch = item.batch != nullptr && item.position < item.batch->size();
    const auto& call = is_in_batch ? (*item.batch)[item.position] : item.call;
    if (const auto* claim = std::get_if<Claim>(&call)) return claim->saw_record;
    const auto* lookup = std::get_if<Lookup>(&call);
    return lookup != nullptr && lookup->saw_record;
}

/// Delivers the result of a call, unless the call has already timed out.
void finish(Core& core, Pending& item, CallResult&& result) {
    auto* error = std::get_if<StoreError>(&result);
    if (error != nullptr) core.database.refuse_if_incompatible(*error);
    if (item.result) return;
    if (error != nullptr) error->saw_record = item.met_lock || saw_record(item);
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

StoreError timeout_error(const Pending& item) {
    const auto make_error = item.is_running ? maybe_applied : not_applied;
    if (item.met_lock) return make_error(StoreError::Kind::locked, "store.timeout expired while waiting for a lock");
    return make_error(StoreError::Kind::timeout, item.is_running
                                                     ? "store.timeout expired while the operation was running"
                                                     : "store.timeout expired while the operation was queued");
}

/// Fails the calls that have timed out, and removes them from the queues.
void expire(Core& core) {
    const auto now = Clock::now();
    // No client waits for a dequeue, and its result can be large. The backend ends it if it makes no progress.
    std::erase_if(core.outstanding,
                  [](const auto& item) { return item->is_running && std::holds_alternative<DequeueDue>(item->call); });
    for (const auto& item : core.outstanding) {
        if (now - item->queued_at < core.limits.operation_timeout) break;
        if (item->result) continue;
        if (item->is_running && item->is_batched && !item->met_lock) core.reachable = false;
        auto error = timeout_error(*item);
        error.lacks_space = item->backlog_position && core.reachable;
        finish(core, *item, std::move(error));
        if (!item->backlog_position) continue;
        core.backlog.erase(*std::exchange(item->backlog_position, std::nullopt));
        core.queued_bytes -= item->bytes;
    }
    for (auto* queue : {&core.operations, &core.commands}) {
        std::erase_if(*queue, [&](const auto& item) {
            if (item->result) core.queued_bytes -= item->bytes;
            return item->result.has_value();
        });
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

/// Schedules the retry of a call that another transaction has blocked. Returns false if too little time is left.
bool retry_later(Core& core, const std::shared_ptr<Pending>& item, Call& call) {
    item->met_lock = true;
    if (item->is_batched) {
        for (const auto& queued : core.operations) queued->met_lock = queued->met_lock || queued->id == item->id;
    }
    const auto now = Clock::now();
    const auto retry_at = now + std::min<Clock::duration>(2 * (now - item->queued_at), retry_delay_max);
    if (core.observer == nullptr || retry_at >= item->queued_at + core.limits.operation_timeout) return false;
    item->call = std::move(call);
    item->batch = nullptr;
    core.queued_bytes += item->bytes;
    core.retries.emplace(retry_at, item);
    return true;
}

void deliver_results(Core& core, const Items& items, Batch& batch, std::vector<CallResult> results) {
    const bool is_batched = items.front()->is_batched;
    if (is_batched || !std::holds_alternative<StoreError>(results.front())) core.reachable = true;
    for (std::size_t index = 0; index < items.size(); ++index) {
        const auto& item = items[index];
        item->is_running = false;
        const auto* error = std::get_if<StoreError>(&results[index]);
        if (error != nullptr && error->kind == StoreError::Kind::locked && retry_later(core, item, batch[index]))
            continue;
        if (is_batched) core.busy.erase(item->id);
        if (is_batched && error != nullptr && is_connection_error(*error)) core.reachable = false;
        finish(core, *item, std::move(results[index]));
    }
    pop_finished(core);
}

constexpr auto never = Clock::time_point::max();

/// Returns the time from which the next batch of operations may start.
Clock::time_point next_batch_at(const Core& core) {
    const auto is_runnable = [&](const auto& item) { return !core.busy.contains(item->id); };
    if (core.backlog.empty() && std::ranges::none_of(core.operations, is_runnable)) return never;
    return core.last_batch_at + overlap_delay(core.running_operations, core.latency);
}

Clock::time_point next_retry_at(const Core& core) {
    return core.retries.empty() || core.is_retry_running ? never : core.retries.begin()->first;
}

/// Returns the time from which the next command or retry may start. One connection is reserved for operations.
Clock::time_point next_background_at(const Core& core) {
    if (core.running_background >= std::max<std::size_t>(core.limits.connections - 1, 1)) return never;
    return std::min(next_retry_at(core), core.commands.empty() ? never : core.commands.front()->queued_at);
}

Clock::time_point next_work_at(const Core& core) { return std::min(next_batch_at(core), next_background_at(core)); }

/// The state of the pool, as far as it matters for starting more work.
struct PoolState {
    Connection* idle = nullptr;    ///< the first idle open connection, so that a light load uses few connections
    Connection* closed = nullptr;  ///< the first idle backend that has to connect
    Connection* spare = nullptr;   ///< of those, the one that was tried least recently
    bool has_open = false;
    bool is_connecting = false;
    std::chrono::microseconds latency = std::chrono::microseconds::max();  ///< the lowest of the open connections
};

PoolState pool_state(Core& core) {
    PoolState pool;
    for (auto& connection : core.connections) {
        const bool is_open = connection.backend->is_connected();
        auto*& first = is_open ? pool.idle : pool.closed;
        if (!connection.is_busy && first == nullptr) first = &connection;
        const bool is_older = pool.spare == nullptr || connection.idle_since < pool.spare->idle_since;
        if (!connection.is_busy && !is_open && is_older) pool.spare = &connection;
        if (is_open) pool.latency = std::min(pool.latency, connection.backend->latency());
        pool.has_open = pool.has_open || is_open;
        pool.is_connecting = pool.is_connecting || (connection.is_busy && !is_open);
    }
    return pool;
}

void wake_backend(const std::shared_ptr<Core>& core);
Task<void> run_worker(std::shared_ptr<Core> core, Connection& connection);

/// Returns a connection to the pool, and closes those that are no longer needed. If this one was lost, the idle ones
/// are closed too, because each could lead to the same failed server and make another batch time out.
void release(const std::shared_ptr<Core>& core, Connection& connection, bool was_lost) {
    connection.is_busy = false;
    connection.idle_since = Clock::now();
    for (auto& other : core->connections) {
        const bool is_unused = connection.idle_since - other.idle_since > idle_connection_timeout;
        if (!other.is_busy && (is_unused || was_lost)) other.backend->disconnect();
    }
    wake_backend(core);
}

/// Opens an additional connection. No call waits for it, so a server that refuses more connections causes no error.
Task<void> open_connection(std::shared_ptr<Core> core, Connection& connection) {
    co_await connection.backend->connect();
    core->may_grow = false;
    core->next_connect_at = Clock::now() + connect_interval;
    release(core, connection, false);
}

void wake_at(const std::shared_ptr<Core>& core, Clock::time_point time) {
    if (time >= core->wake_at.value_or(never)) return;
    core->wake_at = time;
    core->next_wake.expires_at(time);
    core->next_wake.async_wait([weak = std::weak_ptr(core)](const boost::system::error_code& cancelled) {
        const auto locked = weak.lock();
        if (cancelled || !locked) return;
        locked->wake_at.reset();
        wake_backend(locked);
    });
}

/// Starts a worker coroutine if work can start, now or later. Calls queued in the same event loop iteration share one.
void wake_backend(const std::shared_ptr<Core>& core) {
    if (core->worker_starting) return;
    const auto pool = pool_state(*core);
    const bool can_add = core->connections.size() < core->limits.connections;
    if (pool.idle == nullptr && (pool.is_connecting || (pool.closed == nullptr && !can_add))) return;
    const bool grows = pool.idle == nullptr && pool.has_open;
    auto start_at = next_work_at(*core);
    if (grows) start_at = core->may_grow ? std::max(start_at, core->next_connect_at) : never;
    if (start_at > Clock::now()) return wake_at(core, start_at);

    auto* connection = pool.idle != nullptr ? pool.idle : pool.closed;
    if (grows) connection = can_add ? &core->add_connection() : pool.spare;
    connection->is_busy = true;
    const bool runs_calls = !grows || connection->backend->is_connected();
    core->worker_starting = runs_calls;
    // The completion handler keeps `core` alive until the task ends. The task handles its own exceptions.
    asio::co_spawn(core->executor, runs_calls ? run_worker(core, *connection) : open_connection(core, *connection),
                   [core](const std::exception_ptr&) {});
}

void report_work(Core& core, Connection& connection, std::size_t operations) {
    const auto work = connection.backend->work();
    const auto previous = std::exchange(connection.reported, work);
    const BackendWork delta{work.statements - previous.statements, work.round_trips - previous.round_trips};
    if (core.observer) core.observer->batch_done(operations, delta);
}

/// Moves operations from the backlog to the queue until `count` can run.
void refill_operations(Core& core, std::size_t count) {
    if (core.backlog.empty()) return;
    const auto is_runnable = [&](const auto& item) { return !core.busy.contains(item->id); };
    auto runnable = static_cast<std::size_t>(std::ranges::count_if(core.operations, is_runnable));
    for (; runnable < count && !core.backlog.empty(); ++runnable)
        core.operations.emplace_back(core.backlog.pop())->backlog_position.reset();
}

Items take_operations(Core& core) {
    BatchBounds bounds;
    bounds.operations = core.limits.batch_operations;
    if (core.limits.result_bytes) {
        const auto fitting = std::max(core.limits.result_bytes() / read_result_bytes_max, reduced_batch_operations_min);
        bounds.operations = std::min<std::uint64_t>(bounds.operations, fitting);
    }
    bounds.bytes = core.limits.batch_bytes;
    refill_operations(core, bounds.operations);
    auto items = take_batch(core.operations, core.busy, bounds);
    for (const auto& item : items) core.busy.insert(item->id);
    return items;
}

/// Removes the retries that are due: one command, or as many operations as fit into a batch.
Items take_retries(Core& core, Clock::time_point now) {
    Items items;
    std::size_t bytes = 0;
    for (auto next = core.retries.begin(); next != core.retries.end() && next->first <= now;) {
        const auto item = next->second;
        bytes += item->bytes;
        const bool fits = items.size() < core.limits.batch_operations && bytes <= core.limits.batch_bytes;
        if (!items.empty() && !(fits && item->is_batched && items.front()->is_batched)) break;
        next = core.retries.erase(next);
        if (!item->result) {
            items.push_back(item);
            continue;
        }
        core.queued_bytes -= item->bytes;
        if (item->is_batched) core.busy.erase(item->id);
    }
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
        if (core->observer && !item->met_lock) core->observer->operation_waited(start - item->queued_at);
        core->queued_bytes -= item->bytes;
        item->is_running = true;
        item->batch = &batch;
        item->position = batch.size();
        batch.push_back(std::move(item->call));
    }
    if (next_work_at(*core) != never) wake_backend(core);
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
    deliver_results(*core, items, batch, std::move(results));
}

/// Runs the command or the retries that have waited longest.
Task<void> run_background(const std::shared_ptr<Core>& core, Connection& connection, Clock::time_point start) {
    const bool is_retry = core->commands.empty() || next_retry_at(*core) < core->commands.front()->queued_at;
    ++core->running_background;
    if (is_retry) core->is_retry_running = true;
    auto items = is_retry ? take_retries(*core, start) : take_command(*core);
    co_await run_batch(core, connection, std::move(items), start);
    if (is_retry) core->is_retry_running = false;
    --core->running_background;
}

/// Runs batches, commands and retries on one backend until none can start or its connection is lost.
Task<void> run_worker(std::shared_ptr<Core> core, Connection& connection) {
    core->worker_starting = false;
    auto& backend = *connection.backend;
    // During an outage, one backend fails all calls.
    const auto is_usable = [&] { return backend.is_connected() || !pool_state(*core).has_open; };
    for (auto now = Clock::now(); is_usable() && next_work_at(*core) <= now;) {
        const auto start = now;
        if (next_batch_at(*core) <= now) {
            auto items = take_operations(*core);
            const auto count = items.size();
            core->running_operations += count;
            core->last_batch_at = start;
            core->latency = pool_state(*core).latency;
            co_await run_batch(core, connection, std::move(items), start);
            core->running_operations -= count;
            core->may_grow = core->may_grow || backend.is_connected();
            now = Clock::now();
        }
        const auto until = now + std::max<Clock::duration>(now - start, command_time_min);
        for (; is_usable() && now < until && next_background_at(*core) <= now; now = Clock::now())
            co_await run_background(core, connection, now);
    }
    release(core, connection, !backend.is_connected());
}

/// Returns true if the queues accept a call. Clients share three quarters of their length, so that the writes that end
/// attempts always fit.
bool has_room(const Core& core, async::ClientId client, std::size_t bytes) {
    const auto length = core.operations.size() + core.commands.size() + core.backlog.size() + core.retries.size();
    const auto limit = core.limits.queue_operations;
    if (length >= limit || core.queued_bytes + bytes > core.limits.queue_bytes) return false;
    return client == async::ClientId() || core.backlog.size(client) < async::allowance(limit - limit / 4, length + 1);
}

class BatchedStore final : public Store {
 public:
    BatchedStore(Executor executor, Database& database, BatcherLimits limits, StoreObserver& observer, Connect connect)
        : core_(std::make_shared<Core>(std::move(executor), database, limits, observer, std::move(connect))) {}

    ~BatchedStore() override {
        core_->observer = nullptr;
        refill_operations(*core_, SIZE_MAX);
        for (auto* queue : {&core_->operations, &core_->commands}) {
            for (const auto& item : std::exchange(*queue, {}))
                finish(*core_, *item, not_applied(StoreError::Kind::unreachable, "the store is shut down"));
        }
        for (const auto& retry : std::exchange(core_->retries, {}))
            finish(*core_, *retry.second, not_applied(StoreError::Kind::unreachable, "the store is shut down"));
        core_->next_wake.cancel();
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
        const auto client = client_of(item->call);
        if (!has_room(*core_, client, item->bytes)) {
            auto full = not_applied(StoreError::Kind::overloaded, "the store queue is full");
            full.lacks_space = client != async::ClientId() && core_->reachable;
            core_->observer->on_error(full);
            co_return full;
        }
        item->queued_at = Clock::now();
        core_->queued_bytes += item->bytes;
        const bool is_long = !core_->backlog.empty() || core_->operations.size() >= core_->limits.batch_operations;
        if (is_long && client != async::ClientId()) {
            item->backlog_position = core_->backlog.push(client, item);
        } else {
            (item->is_batched ? core_->operations : core_->commands).push_back(item);
        }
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
                                          StoreObserver& observer, Connect connect) {
    return std::make_unique<BatchedStore>(std::move(executor), database, limits, observer, std::move(connect));
}

}  // namespace oncegate::store
