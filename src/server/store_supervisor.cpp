#include "server/store_supervisor.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/io_context.hpp>
#include <boost/asio/signal_set.hpp>
#include <csignal>
#include <utility>

#include "admin/records/json.hpp"
#include "base/clock.hpp"
#include "base/text/time.hpp"
#include "config/units.hpp"
#include "store/cache/cached_store.hpp"
#include "store/citus/router.hpp"
#include "store/encryption/encrypted_store.hpp"

namespace oncegate::server {
namespace {

using namespace std::chrono_literals;
using Clock = base::SteadyClock;
using std::chrono::milliseconds;

/// The longest wait for the database at startup, as a multiple of store.timeout, and the pause between attempts.
constexpr int startup_wait_timeouts = 15;
constexpr auto startup_retry_delay = 500ms;
constexpr auto cache_limit_interval = 100ms;

/// The default maximum of connections per process, to one server or to each node of a cluster.
constexpr std::size_t default_connections = 8;
/// By default, each batcher has a connection for commands and retries besides the one for new operations.
constexpr std::size_t min_connections_per_batcher = 2;

/// With fewer workers, passing the calls to another thread costs more than the larger commits save.
constexpr std::size_t min_workers_to_share = 3;
/// The limit keeps the thread of a shared batcher from becoming the bottleneck.
constexpr std::size_t max_workers_per_batcher = 8;

/// Limits `cache` to the memory that requests leave. The cache is not part of the budget's total, so it never causes a
/// refusal.
Task<async::NextStep> fit_cache(store::ResponseCache& cache, const async::Budget& budget) {
    const auto limit = budget.limit(async::Resource::memory);
    const auto used = budget.total(async::Resource::memory);
    if (cache.resize(limit - std::min(limit, used))) co_return std::nullopt;
    co_return async::Delay::zero();
}

}  // namespace

void wait_for_database(store::Database& database, milliseconds store_timeout,
                       const std::function<void(const std::string&)>& report) {
    asio::io_context context;
    asio::signal_set stop_signals(context, SIGINT, SIGTERM, SIGQUIT);
    stop_signals.async_wait([](const boost::system::error_code&, int) { throw WaitInterrupted(); });
    const auto limit = startup_wait_timeouts * store_timeout;
    const auto deadline = Clock::now() + limit;
    const auto find_transient_error = [&database] {
        const auto found = database.find_access_error();
        return found && found->kind == store::AccessError::Kind::unavailable ? found : std::nullopt;
    };
    auto error = find_transient_error();
    if (error)
        report(fmt::format("waiting up to {} for the database: {}", config::duration_text(limit), error->message));
    while (error && Clock::now() < deadline) {
        context.run_for(startup_retry_delay);
        error = find_transient_error();
    }
    context.poll();
}

StoreSupervisor::StoreSupervisor(const proxy::ConfigSnapshot& snapshot, proxy::ProcessContext& process,
                                 idempotency::StorageBudget& storage, core::LogIdCodec& log_ids)
    : config_(snapshot.config().store),
      metrics_(process.metrics),
      log_(process.log),
      budget_(process.budget),
      log_ids_(log_ids),
      database_(store::open_database({config_.url, config_.schema, config_.timeout})),
      maintenance_(snapshot.config(), *database_, process, storage) {
    keys_.replace(snapshot.encryption_keys());
    if (config_.required)
        wait_for_database(*database_, config_.timeout, [this](const std::string& message) { log_.warning(message); });
    startup_status_ = schema_status_ = prepare_schema();
    if (!startup_status_) set_status(startup_status_);
    if (config_.cache.bytes == 0) return;
    cache_ = std::make_unique<store::ResponseCache>(
        store::ResponseCache::Bounds{config_.cache.bytes, config_.cache.max_age});
    metrics_.cache = cache_.get();
}

Result<void, Error> StoreSupervisor::prepare_schema() {
    // A schema that disappears while the instance runs is not created again, because its keys would be forgotten.
    const bool migrates = config_.migrate && !has_used_schema_;
    if (auto schema = migrates ? database_->migrate() : database_->check(); !schema) {
        const auto& message = schema.error().message;
        const bool is_denied = message.ends_with(std::generic_category().message(EACCES));
        if (!config_.url.starts_with("sqlite:") || !is_denied) return schema;
        return Error{fmt::format("{}; user ID {} must own the directory and its files", message, ::geteuid())};
    }
    if (!has_used_schema_) {
        for (const auto& warning : database_->warnings()) log_.warning(warning);
    }
    has_used_schema_ = true;
    if (const auto name = database_->created_name(); migrates && !name.empty())
        log_.info(fmt::format(
            "created new database {}; idempotency keys recorded in any previous database will be treated as new",
            name));
    const auto secret = database_->log_secret();
    if (secret.empty()) return {};
    log_ids_.set_shared_secret(secret);
    // The secret is created with the schema, and a restore keeps it.
    if (const auto previous = std::exchange(log_secret_, secret); !previous.empty() && previous != secret)
        log_.error("the store has been replaced by another one; retries of the keys that it lacks execute again");
    return {};
}

std::vector<std::unique_ptr<store::Store>> StoreSupervisor::make_worker_stores(const std::vector<Executor>& executors) {
    const auto workers = executors.size();
    // SQLite's writer already combines the batches of all workers.
    const bool is_shared = database_->has_concurrent_writers() && workers >= min_workers_to_share;
    const auto batchers = is_shared ? (workers - 1) / max_workers_per_batcher + 1 : workers;
    std::vector<std::unique_ptr<store::Store>> stores(workers);
    for (std::size_t index = 0; index < batchers; ++index) {
        const auto limits = batcher_limits(index, batchers, workers);
        if (is_shared) {
            store_threads_.emplace_back([&](Executor own) { return make_batcher(own, limits); });
        } else {
            stores[index] = make_batcher(executors[index], limits);
            worker_batchers_.emplace_back(executors[index], *stores[index]);
        }
    }
    for (std::size_t worker = 0; worker < workers; ++worker) {
        const auto connect = [&](std::size_t index) {
            const auto& executor = executors[worker];
            return is_shared ? store_threads_.at(index).connect(executor)
                             : worker_batchers_.at(index).connect(executor);
        };
        auto own = is_shared ? connect(worker % batchers) : std::move(stores[worker]);
        if (database_->has_concurrent_writers() && batchers > 1)
            own = store::with_fallback(std::move(own), connect(worker % batchers == 0 ? 1 : 0));
        stores[worker] = add_layers(std::move(own));
    }
    return stores;
}

store::BatcherLimits StoreSupervisor::batcher_limits(std::size_t index, std::size_t batchers,
                                                     std::size_t workers) const {
    const auto share = [&](std::size_t total) { return proxy::per_worker_limit(total, index, batchers); };
    store::BatcherLimits limits;
    limits.queue_operations *= share(workers);
    limits.queue_bytes *= share(workers);
    if (config_.connections > 0) {
        limits.connections = share(config_.connections);
    } else if (database_->has_concurrent_writers()) {
        limits.connections = std::max(share(default_connections), min_connections_per_batcher);
    }
    limits.result_bytes = [&budget = budget_, batches = limits.connections * batchers] {
        const auto limit = budget.limit(async::Resource::memory);
        return (limit - std::min(limit, budget.total(async::Resource::memory))) / 2 / batches;
    };
    return limits;
}

std::unique_ptr<store::Store> StoreSupervisor::make_batcher(const Executor& executor, store::BatcherLimits limits) {
    limits.operation_timeout = config_.timeout;
    return store::make_routed_store(executor, *database_, limits, metrics_);
}

std::unique_ptr<store::Store> StoreSupervisor::add_layers(std::unique_ptr<store::Store> batcher) {
    auto store = store::make_encrypted_store(std::move(batcher), keys_, metrics_);
    if (store::is_postgres(config_.url)) store = store::make_tracked_store(std::move(store), claims_);
    if (cache_) store = store::make_cached_store(std::move(store), *cache_);
    return store;
}

void StoreSupervisor::start(WorkerThread& thread, async::BlockingThread& blocking) {
    auto& services = thread.services();
    auto& requests = *thread.worker().store;
    auto& maintenance = thread.set_maintenance_store(make_separate_store(thread.executor()));
    services.every("store monitor", store_poll_interval, [&] { return monitor(requests, maintenance, blocking); });
    maintenance_.start(services, requests, maintenance);
    if (store::is_postgres(config_.url))
        services.every("loss check", store_poll_interval, [&] { return report_lost_records(requests); });
}

void StoreSupervisor::limit_cache(async::Services& services, const async::Budget& budget) {
    if (cache_)
        services.every("cache limit", cache_limit_interval, [this, &budget] { return fit_cache(*cache_, budget); });
}

void StoreSupervisor::apply_config(const proxy::ConfigSnapshot& snapshot) {
    keys_.replace(snapshot.encryption_keys());
    database_->set_url(snapshot.config().store.url);
    maintenance_.apply_config(snapshot.config());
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

Task<void> StoreSupervisor::monitor(store::Store& requests, store::Store& maintenance,
                                    async::BlockingThread& blocking) {
    const auto prepare = [this] { return prepare_schema(); };
    if (!schema_status_ || database_->refusal()) schema_status_ = co_await blocking.run(prepare);
    auto current = schema_status_;
    if (current) {
        const store::Probe probe;
        const auto sent_at = Clock::now();
        const auto probed = co_await requests.execute(probe);
        // A full queue is not a store failure. Leaving the load balancer would overload the other instances.
        if (!probed && probed.error().kind != store::StoreError::Kind::overloaded)
            current = Error{probed.error().detail};
        if (probed) loss_check_.after_probe(probed->server_started_at, sent_at);
        if (probed && update_identity(*probed)) {
            may_lack_routes_ = true;
            // A quick replacement makes no call fail, so nothing else would check the new schema.
            schema_status_ = co_await blocking.run(prepare);
        }
        report_nodes();
    }
    co_await maintenance_.after_probe(current.has_value(), requests, maintenance);
    if (database_->take_slot_refusal()) {
        log_.warn_throttled(
            "store connections",
            fmt::format("the database refused a connection because it has too many{}", store::connection_limit_hint));
    }
    set_status(current);
}

/// Keeps `identity` and exports its creation time. Returns whether an earlier probe found another schema.
bool StoreSupervisor::update_identity(const store::Probe::Output& identity) {
    if (identity.created_ms == 0) return false;
    metrics_.store_created_ms = identity.created_ms;
    const auto previous = std::exchange(identity_, identity);
    return previous.created_ms != 0 &&
           (previous.created_ms != identity.created_ms || previous.schema_id != identity.schema_id);
}

Task<void> StoreSupervisor::report_lost_records(store::Store& requests) {
    if (!status()) co_return;
    const auto lost = co_await loss_check_.run(requests);
    if (!lost) co_return;
    log_.error(fmt::format(
        "the store has lost {}{} record{} that this instance created, the earliest at {}{}; the database server has "
        "changed or restarted; retries of these keys execute again, and their queued events are not delivered; see "
        "deploy/docs/how-to/troubleshooting.md#lost-records",
        lost->is_lower_bound ? "at least " : "", lost->count, lost->count == 1 ? "" : "s",
        base::format_time(lost->earliest_created_ms), lost->is_lower_bound ? " or earlier" : ""));
    metrics_.add_lost_records(*lost);
    may_lack_routes_ = true;
}

/// Logs how each node of a Citus cluster is reached, at startup and after each change.
void StoreSupervisor::report_nodes() {
    const auto placement = database_->placement();
    if (!placement) return;
    std::map<std::string, store::NodeAccess> current;
    for (const auto& node : placement->nodes) {
        const auto name = node->name();
        const auto access = node->access();
        const auto reason = node->reason();
        if (access != store::NodeAccess::direct && reason.empty()) continue;  // The node has not been probed yet.
        if (!current.emplace(name, access).second) continue;
        if (const auto old = node_access_.find(name); old != node_access_.end() && old->second == access) continue;
        if (access == store::NodeAccess::direct) {
            log_.info(fmt::format("store: node {} is reached directly", name));
        } else {
            const bool is_down = access == store::NodeAccess::unavailable;
            log_.warning(fmt::format("store: node {} is {}: {}", name,
                                     is_down ? "unavailable" : "reached through the coordinator", reason));
        }
    }
    node_access_ = std::move(current);
}

}  // namespace oncegate::server
