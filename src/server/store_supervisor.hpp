#pragma once
// Manages the parts of the store that all threads share: the database and its schema, the encryption keys and the
// response cache. Also monitors the database's availability, counts records and removes expired ones.

#include <array>
#include <atomic>
#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <vector>

#include "async/blocking_thread.hpp"
#include "server/worker_thread.hpp"
#include "store/batcher.hpp"
#include "store/cache/response_cache.hpp"
#include "store/citus/placement.hpp"
#include "store/maintenance_schedule.hpp"
#include "store/store_thread.hpp"

namespace oncegate::server {

/// Returns how long expired records are retained, so that a retry shortly after the TTL is recognized and counted.
std::chrono::milliseconds reap_grace(const config::Config& config);

/// Thrown if a stop signal arrives while the process waits for its database.
struct WaitInterrupted : std::runtime_error {
    WaitInterrupted() : std::runtime_error("interrupted while waiting for the database") {}
};

/// Blocks while `database` has an error that waiting may end, for at most 15 times `store_timeout`. Passes a message to
/// `report` when the wait begins. The caller's next use of the database reports any remaining error. Throws
/// WaitInterrupted after SIGINT, SIGTERM or SIGQUIT.
void wait_for_database(store::Database& database, std::chrono::milliseconds store_timeout,
                       const std::function<void(const std::string&)>& report);

/// Owns the database, monitors its availability and removes expired records. The supervisor must outlive the stores
/// that it creates and the thread passed to start(). Use it only on the main thread.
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
    /// Finds and logs the records that the previous process left in an SQLite store. The file lock proves that that
    /// process has ended. The task must finish before the workers start.
    Task<void> find_previous_owners(store::Store& store);
    /// Returns true if find_previous_owners() found the record's latest attempt.
    bool has_no_owner(const core::Record& record) const { return previous_owners_.contains(record.owner); }

 private:
    Task<std::set<core::OwnerToken>> report_lost_owners(store::Store& store, core::State state);
    store::BatcherLimits batcher_limits(std::size_t index, std::size_t batchers, std::size_t workers) const;
    std::unique_ptr<store::Store> make_batcher(const Executor& executor, store::BatcherLimits limits);
    std::unique_ptr<store::Store> add_layers(std::unique_ptr<store::Store> batcher);
    bool is_idle();
    Result<void, Error> prepare_schema();
    void set_status(const Result<void, Error>& status);
    Task<void> monitor(store::Store& requests, store::Store& maintenance, async::BlockingThread& blocking);
    Task<async::NextStep> update_counts(store::Store& requests, store::Store& maintenance);
    Task<void> read_counts(store::Store& requests);
    Task<void> maintain_once(store::Store& maintenance);
    Task<async::NextStep> count_records(store::Store& store);
    void apply_counts(const std::optional<store::RecordCounts>& counts, const idempotency::StorageBudget::Mark& mark);
    void report_nodes();
    void update_storage();
    void report_disk_space(const store::RecordCounts& counts);
    Task<async::NextStep> expire_records(store::Store& store);

    const config::Store config_;
    telemetry::Metrics& metrics_;
    telemetry::Logger& log_;
    async::Budget& budget_;
    idempotency::StorageBudget& storage_;
    async::Account reported_storage_{budget_, async::ClientId()};  ///< Shows the total of `storage_` in `budget_`.
    std::atomic<std::uint64_t> max_size_;
    std::uint64_t disk_capacity_ = UINT64_MAX;                             ///< Used only by the periodic work.
    std::optional<std::chrono::steady_clock::time_point> size_warned_at_;  ///< Used only by update_storage().
    core::LogIdCodec& log_ids_;
    base::CurrentKeys keys_;
    std::unique_ptr<store::Database> database_;
    std::unique_ptr<store::ResponseCache> cache_;  ///< Null if the cache is disabled.
    std::deque<store::StoreThread> store_threads_;
    std::deque<store::SharedStore> worker_batchers_;  ///< Empty if the batchers run on `store_threads_`.
    /// Used only by is_idle().
    idempotency::StorageBudget::Mark last_write_ = storage_.mark(base::SteadyClock::now());
    std::atomic<std::chrono::milliseconds> reap_grace_;
    store::MaintenanceSchedule schedule_;                   ///< Used only by the periodic work.
    bool is_leader_ = false;                                ///< Used only by the periodic work.
    bool has_started_ = false;                              ///< Used only by monitor().
    std::chrono::steady_clock::time_point expired_at_;      ///< Used only by expire_records().
    std::map<std::string, store::NodeAccess> node_access_;  ///< As last logged, by node name.
    bool has_count_failed_ = false;                         ///< Used only by the periodic work.
    Result<void, Error> schema_status_;                     ///< Used only by monitor().
    bool has_used_schema_ = false;                          ///< Used only by prepare_schema().
    std::string log_secret_;                                ///< Identifies the store that this instance last used.
    /// The times of the last warnings about a nearly full and a full disk. Only report_disk_space() uses them.
    std::array<std::optional<std::chrono::steady_clock::time_point>, 2> disk_warned_at_;
    std::set<core::OwnerToken> previous_owners_;  ///< Constant after the workers have started.
    std::set<core::OwnerToken> expired_owners_;   ///< As last logged by count_records().
    std::uint64_t unknown_count_ = 0;             ///< Used only by count_records().
    Result<void, Error> startup_status_;
    mutable std::mutex status_mutex_;
    Result<void, Error> status_ = Error{"not connected yet"};
};

}  // namespace oncegate::server
