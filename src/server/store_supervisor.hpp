#pragma once
// Manages the parts of the store that all threads share: the database and its schema, the encryption keys and the
// response cache. Also monitors the database's availability, reports lost records, and runs its StoreMaintenance.

#include <atomic>
#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <vector>

#include "async/blocking_thread.hpp"
#include "server/store_maintenance.hpp"
#include "server/worker_thread.hpp"
#include "store/batcher.hpp"
#include "store/cache/response_cache.hpp"
#include "store/citus/placement.hpp"
#include "store/loss/loss_check.hpp"
#include "store/store_thread.hpp"

namespace oncegate::server {

/// Thrown if a stop signal arrives while the process waits for its database.
struct WaitInterrupted : std::runtime_error {
    WaitInterrupted() : std::runtime_error("interrupted while waiting for the database") {}
};

/// Blocks while `database` has an error that waiting may end, for at most 15 times `store_timeout`. Passes a message to
/// `report` when the wait begins. The caller's next use of the database reports any remaining error. Throws
/// WaitInterrupted after SIGINT, SIGTERM or SIGQUIT.
void wait_for_database(store::Database& database, std::chrono::milliseconds store_timeout,
                       const std::function<void(const std::string&)>& report);

/// Owns the database and monitors its availability. The supervisor must outlive the stores that it creates and the
/// thread passed to start(). Use it only on the main thread.
class StoreSupervisor {
 public:
    /// Opens the database and migrates or checks its schema, which blocks. startup_status() reports the result.
    /// With `store.required`, it first calls wait_for_database().
    StoreSupervisor(const proxy::ConfigSnapshot& snapshot, proxy::ProcessContext& process,
                    idempotency::StorageBudget& storage, core::LogIdCodec& log_ids);

    /// Creates the stores of all worker threads, which divide the database connections. The first worker can use the
    /// event loop of the second, and the others that of the first, so those loops must run until their users have
    /// drained.
    std::vector<std::unique_ptr<store::Store>> make_worker_stores(const std::vector<Executor>& executors);
    /// Creates a store with one connection of its own.
    std::unique_ptr<store::Store> make_separate_store(const Executor& executor) {
        return add_layers(make_batcher(executor, {.may_fail_over = false}));
    }
    /// Adds the periodic work to `thread` before it starts. Expiry and counting share a connection
    /// that has no other use, so they cannot delay requests or probes. Only the maintenance leader keeps it open.
    /// Retries of the schema setup run on `blocking`.
    void start(WorkerThread& thread, async::BlockingThread& blocking);
    /// Adds the work that fits the response cache into the unused memory of `budget` to the main thread's `services`.
    void limit_cache(async::Services& services, const async::Budget& budget);
    /// Applies the encryption keys, database credentials, TTLs and size limit of a reloaded configuration.
    void apply_config(const proxy::ConfigSnapshot& snapshot);
    /// Sets the URL for new connections. Only its password may differ from the current one.
    void set_url(const std::string& url) { database_->set_url(url); }
    /// Returns an error if the constructor could not prepare the schema.
    const Result<void, Error>& startup_status() const { return startup_status_; }
    /// Returns an error until the first probe has succeeded, and whenever the latest probe has failed.
    Result<void, Error> status() const;
    /// Returns whether the store may have lost the routes since the previous call, because its schema was restored or
    /// replaced, or because it has lost records.
    bool take_route_loss() { return may_lack_routes_.exchange(false); }
    /// These functions have the same meaning as in StoreMaintenance.
    Task<void> find_previous_owners(store::Store& store) { return maintenance_.find_previous_owners(store); }
    bool has_no_owner(const core::Record& record) const { return maintenance_.has_no_owner(record); }

 private:
    store::BatcherLimits batcher_limits(std::size_t index, std::size_t batchers, std::size_t workers) const;
    std::unique_ptr<store::Store> make_batcher(const Executor& executor, store::BatcherLimits limits);
    std::unique_ptr<store::Store> add_layers(std::unique_ptr<store::Store> batcher);
    Result<void, Error> prepare_schema();
    void set_status(const Result<void, Error>& status);
    Task<void> monitor(store::Store& requests, store::Store& maintenance, async::BlockingThread& blocking);
    bool update_identity(const store::Probe::Output& identity);
    void report_nodes();
    Task<void> report_lost_records(store::Store& requests);

    const config::Store config_;
    telemetry::Metrics& metrics_;
    telemetry::Logger& log_;
    async::Budget& budget_;
    core::LogIdCodec& log_ids_;
    base::CurrentKeys keys_;
    std::unique_ptr<store::Database> database_;
    StoreMaintenance maintenance_;                 ///< Refers to `database_`, so it must be destroyed first.
    std::unique_ptr<store::ResponseCache> cache_;  ///< Null if the cache is disabled.
    store::RecentClaims claims_;
    std::deque<store::StoreThread> store_threads_;
    std::deque<store::SharedStore> worker_batchers_;  ///< Empty if the batchers run on `store_threads_`.
    Result<void, Error> startup_status_;
    std::atomic<bool> may_lack_routes_ = false;

    // After the constructor, only the periodic work uses these members.
    std::map<std::string, store::NodeAccess> node_access_;  ///< As last logged, by node name.
    Result<void, Error> schema_status_;
    bool has_used_schema_ = false;
    std::string log_secret_;         ///< Identifies the store that this instance last used.
    store::Probe::Output identity_;  ///< From the last probe that identified the schema.
    store::LossCheck loss_check_{claims_};

    mutable std::mutex status_mutex_;
    Result<void, Error> status_ = Error{"not connected yet"};
};

}  // namespace oncegate::server
