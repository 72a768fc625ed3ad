#include "server/store_supervisor.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>

#include "base/clock.hpp"
#include "store/cache/cached_store.hpp"
#include "store/encryption/encrypted_store.hpp"

namespace oncegate::server {
namespace {

using namespace std::chrono_literals;
using Clock = base::SteadyClock;
using std::chrono::milliseconds;

constexpr auto store_poll_interval = 1s;
constexpr auto record_counts_max_age = 2min;
/// A failed cleanup step may have delayed requests until it timed out, so it is not repeated soon. The delay also keeps
/// these errors below the rate that triggers the OncegateStoreDown alert.
constexpr auto reap_retry_delay = 15s;

/// The default number of connections to a distributed database: per process, and at least per worker thread.
constexpr std::size_t distributed_connections = 16;
constexpr std::size_t distributed_connections_per_thread_min = 2;

/// Returns how long expired records are retained, so that a retry shortly after the TTL is recognized and counted.
milliseconds reap_grace(const config::Config& config) {
    auto shortest_ttl = milliseconds::max();
    for (const auto& route : config.routes) {
        if (route.policy) shortest_ttl = std::min(shortest_ttl, route.policy->ttl);
    }
    return std::clamp<milliseconds>(shortest_ttl / 10, 10s, 1h);
}

}  // namespace

StoreSupervisor::StoreSupervisor(const proxy::ConfigSnapshot& snapshot, telemetry::Metrics& metrics,
                                 telemetry::Logger& log, core::LogIdCodec& log_ids)
    : config_(snapshot.config().store),
      metrics_(metrics),
      log_(log),
      log_ids_(log_ids),
      reap_grace_(reap_grace(snapshot.config())) {
    keys_.replace(snapshot.encryption_keys());
    database_ = store::open_database({config_.url, config_.schema, config_.timeout});
    startup_status_ = prepare_schema();
    if (!startup_status_) set_status(startup_status_);
    if (config_.cache.bytes == 0) return;
    cache_ = std::make_unique<store::ResponseCache>(
        store::ResponseCache::Bounds{config_.cache.bytes, config_.cache.max_age});
    metrics_.cache = cache_.get();
}

Result<void, Error> StoreSupervisor::prepare_schema() {
    // A schema that disappears while the instance runs is not created again, because its keys would be forgotten.
    const bool migrates = config_.migrate && !has_used_schema_;
    if (auto schema = migrates ? database_->migrate() : database_->check(); !schema) return schema;
    has_used_schema_ = true;
    if (const auto name = database_->created_path(); migrates && !name.empty())
        log_.info(fmt::format(
            "created new database {}; idempotency keys recorded in any previous database will be treated as new",
            name));
    if (const auto secret = database_->log_secret(); !secret.empty()) log_ids_.set_shared_secret(secret);
    return {};
}

std::unique_ptr<store::Store> StoreSupervisor::make_worker_store(const Executor& executor, proxy::WorkerIndex worker) {
    const auto share = [&](std::size_t total) { return proxy::per_worker_limit(total, worker.index, worker.workers); };
    store::BatcherLimits limits;
    if (config_.connections > 0) {
        limits.connections = limits.distributed_connections = share(config_.connections);
    } else {
        limits.connections = database_->connections_per_thread();
        limits.distributed_connections =
            std::max(share(distributed_connections), distributed_connections_per_thread_min);
    }
    return make_store(executor, limits);
}

std::unique_ptr<store::Store> StoreSupervisor::make_store(const Executor& executor, store::BatcherLimits limits) {
    limits.operation_timeout = config_.timeout;
    auto store = store::make_batched_store(executor, *database_, limits, metrics_);
    store = store::make_encrypted_store(std::move(store), keys_, metrics_);
    if (cache_) store = store::make_cached_store(std::move(store), *cache_);
    return store;
}

void StoreSupervisor::start(WorkerThread& thread, async::BlockingThread& blocking) {
    auto& store = *thread.worker().store;
    thread.add_service(monitor(store, blocking));
    thread.add_service(reap_expired(store));
    if (cache_) thread.add_service(store::poll_invalidations(store, *cache_));
}

void StoreSupervisor::apply_config(const proxy::ConfigSnapshot& snapshot) {
    keys_.replace(snapshot.encryption_keys());
    database_->set_url(snapshot.config().store.url);
    reap_grace_ = reap_grace(snapshot.config());
}

Result<void, Error> StoreSupervisor::status() const {
    const std::lock_guard lock(status_mutex_);
    return status_;
}

void StoreSupervisor::set_status(const Result<void, Error>& status) {
    metrics_.store_up = status.has_value();
    const std::lock_guard lock(status_mutex_);
    if (std::exchange(status_, status) == status) return;
    if (status) return log_.info("connected to store");
    log_.warning(fmt::format("store: {}", status.error().message));
}

Task<void> StoreSupervisor::monitor(store::Store& store, async::BlockingThread& blocking) {
    const auto prepare = [this] { return prepare_schema(); };
    auto schema = startup_status_;
    Timer timer(co_await asio::this_coro::executor);
    for (;;) {
        if (!schema || database_->refusal()) schema = co_await blocking.run(prepare);
        auto current = schema;
        if (schema) {
            auto probe = store.execute(store::Probe{});
            const auto probed = co_await std::move(probe);
            // A full queue is not a store failure. Leaving the load balancer would overload the other instances.
            if (!probed && probed.error().kind != store::StoreError::Kind::overloaded)
                current = Error{probed.error().detail};
        }
        // Count before reporting the status, so that an instance exports the counts as soon as it is ready.
        if (current && Clock::now() >= next_count_at_) co_await count_records(store);
        if (Clock::now() - counted_at_ > record_counts_max_age) metrics_.set_records(std::nullopt);
        set_status(current);
        timer.expires_after(store_poll_interval);
        co_await timer.async_wait(use_task);
    }
}

/// Updates the exported record counts and schedules the next count, so that counting takes about 1% of the time.
Task<void> StoreSupervisor::count_records(store::Store& store) {
    const auto started = Clock::now();
    auto count = store.execute(store::CountRecords{});
    const auto counts = co_await std::move(count);
    const auto finished = Clock::now();
    next_count_at_ = finished + std::clamp<Clock::duration>(100 * (finished - started), 1s, 60s);
    if (!counts) co_return;
    metrics_.set_records(*counts);
    counted_at_ = finished;
}

Task<void> StoreSupervisor::reap_expired(store::Store& store) {
    Timer timer(co_await asio::this_coro::executor);
    bool failed = false;
    for (;;) {
        timer.expires_after(failed ? reap_retry_delay : store_poll_interval);
        co_await timer.async_wait(use_task);
        failed = false;
        for (bool more = true; more && store.reachable();) {
            store::Reap reap;
            reap.grace = reap_grace_;
            const auto step = co_await store.execute(reap);
            failed = step.has_error();
            more = !failed && step->more;
            if (!failed) metrics_.reaped += step->records;
        }
    }
}

}  // namespace oncegate::server
