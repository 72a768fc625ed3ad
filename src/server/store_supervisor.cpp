#include "server/store_supervisor.hpp"

#include <fmt/format.h>

#include <boost/asio/this_coro.hpp>
#include "store/batcher.hpp"
#include "store/cache/cached_store.hpp"
#include "store/encryption/encrypted_store.hpp"

namespace oncegate::server {

constexpr std::chrono::seconds store_poll_interval{1};
constexpr std::chrono::minutes record_counts_max_age{2};
constexpr std::size_t reap_step = 500;

StoreSupervisor::StoreSupervisor(const proxy::ConfigSnapshot& snapshot, telemetry::Metrics& metrics,
                                 telemetry::Logger& log, core::LogIdCodec& log_ids)
    : config_(snapshot.config().store), metrics_(metrics), log_(log), log_ids_(log_ids) {
    keys_.replace(snapshot.encryption_keys());
    database_ = store::open_database({config_.url, config_.schema, config_.timeout});
    set_status(prepare_schema());
    if (config_.cache.bytes == 0) return;
    cache_ = std::make_unique<store::ResponseCache>(
        store::ResponseCache::Bounds{config_.cache.bytes, config_.cache.max_age});
    metrics_.cache = cache_.get();
}

Result<void, Error> StoreSupervisor::prepare_schema() {
    if (auto schema = config_.migrate ? database_->migrate() : database_->check(); !schema) return schema;
    if (const auto name = database_->created_path(); !name.empty())
        log_.info(fmt::format(
            "created new database {}; idempotency keys recorded in any previous database will be treated as new",
            name));
    if (const auto secret = database_->log_secret(); !secret.empty()) log_ids_.set_shared_secret(secret);
    return {};
}

std::unique_ptr<store::Store> StoreSupervisor::make_store(const Executor& executor, std::size_t connections) {
    if (connections == 0) connections = database_->connections_per_thread();
    std::vector<std::unique_ptr<store::Backend>> backends;
    for (std::size_t n = 0; n < connections; ++n) backends.push_back(database_->connect(executor));
    store::BatcherLimits limits;
    limits.operation_timeout = config_.timeout;
    auto store = store::make_batched_store(executor, std::move(backends), limits, metrics_);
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
    auto schema = status();
    Timer timer(co_await asio::this_coro::executor);
    for (;;) {
        if (!schema) schema = co_await blocking.run(prepare);
        auto current = schema;
        if (schema) current = co_await store.probe();
        set_status(current);
        timer.expires_after(store_poll_interval);
        co_await timer.async_wait(use_task);
    }
}

Task<void> StoreSupervisor::reap_expired(store::Store& store) {
    auto counted_at = std::chrono::steady_clock::now();
    Timer timer(co_await asio::this_coro::executor);
    for (;;) {
        timer.expires_after(store_poll_interval);
        co_await timer.async_wait(use_task);
        bool more = true;
        while (more && store.reachable()) {
            const auto step = co_await store.reap(reap_step);
            more = step.has_value() && step->more;
            if (step.has_value() && step->records > 0) metrics_.reaped += step->records;
            if (step.has_value() && step->counts) {
                metrics_.set_records(step->counts);
                counted_at = std::chrono::steady_clock::now();
            }
        }
        // Stop exporting record counts that are out of date. Only one proxy instance counts records at a time, and
        // another instance may be doing so now.
        if (std::chrono::steady_clock::now() - counted_at > record_counts_max_age) metrics_.set_records(std::nullopt);
    }
}

}  // namespace oncegate::server
