#pragma once
// The periodic work on the contents of the store: it counts the records, deletes the expired ones and measures the size
// for the storage budget. One instance of a store, the leader, does this work, and the others read its counts.

#include <array>
#include <atomic>
#include <chrono>
#include <optional>
#include <set>

#include "async/services.hpp"
#include "idempotency/limits/storage_budget.hpp"
#include "proxy/process_context.hpp"
#include "server/record_log.hpp"
#include "store/backend.hpp"
#include "store/maintenance_schedule.hpp"

namespace oncegate::server {

/// The pause between two probes of the store, and the usual one between two steps of its maintenance.
inline constexpr std::chrono::seconds store_poll_interval{1};

/// After start(), use it only on the thread of those services, unless a function says otherwise. The arguments of the
/// constructor other than `config` must outlive it.
class StoreMaintenance {
 public:
    StoreMaintenance(const config::Config& config, const store::Database& database, proxy::ProcessContext& process,
                     idempotency::StorageBudget& storage);

    /// Adds the periodic work to `services`. It reads the published counts from `requests`. Expiry and counting use
    /// `maintenance`, whose connection only the leader keeps open. Both stores must outlive the services.
    void start(async::Services& services, store::Store& requests, store::Store& maintenance);
    /// Reports the result of a probe. After the first success, it also obtains the counts, so the caller must await it
    /// before the instance becomes ready.
    Task<void> after_probe(bool is_available, store::Store& requests, store::Store& maintenance);
    /// Applies the TTLs and the size limit of a reloaded configuration. Any thread may call it.
    void apply_config(const config::Config& config);

    /// Finds and logs the records that the previous process left in an SQLite store. The file lock proves that that
    /// process has ended. The task must finish before the workers start.
    Task<void> find_previous_owners(store::Store& store);
    /// Returns true if find_previous_owners() found the record's latest attempt. Any thread may call it.
    bool has_no_owner(const core::Record& record) const { return previous_owners_.contains(record.owner); }

 private:
    using TimePoint = base::SteadyClock::time_point;

    Task<std::set<core::OwnerToken>> report_lost_owners(store::Store& store, core::State state);
    bool is_idle();
    Task<async::NextStep> update_counts(store::Store& requests, store::Store& maintenance);
    Task<void> read_counts(store::Store& requests);
    Task<void> maintain_once(store::Store& maintenance);
    Task<async::NextStep> count_records(store::Store& store);
    void apply_counts(const std::optional<store::RecordCounts>& counts, const idempotency::StorageBudget::Mark& mark);
    void update_storage();
    void report_disk_space(const store::RecordCounts& counts);
    Task<async::NextStep> expire_records(store::Store& store);

    const store::Database& database_;
    const bool is_sqlite_;
    telemetry::Metrics& metrics_;
    telemetry::Logger& log_;
    async::Budget& budget_;
    idempotency::StorageBudget& storage_;
    std::atomic<std::uint64_t> max_size_;
    std::atomic<std::chrono::milliseconds> reap_grace_;

    // The schedule.
    bool is_available_ = false;  ///< The latest probe has succeeded.
    bool has_started_ = false;   ///< Any probe has succeeded.
    bool is_leader_ = false;
    store::MaintenanceSchedule schedule_;
    TimePoint expired_at_;  ///< When the last expiry step began.
    idempotency::StorageBudget::Mark last_write_ = storage_.mark(base::SteadyClock::now());

    // The counts.
    bool has_count_failed_ = false;
    std::uint64_t unknown_count_ = 0;             ///< The blocked keys and dead letters in the last count.
    std::set<core::OwnerToken> previous_owners_;  ///< Constant after the workers have started.
    std::set<core::OwnerToken> expired_owners_;   ///< As last logged.
    RecordLog record_log_;

    // The size.
    async::Account reported_storage_{budget_, async::ClientId()};  ///< Shows the total of `storage_` in `budget_`.
    std::uint64_t disk_capacity_ = UINT64_MAX;
    std::optional<TimePoint> size_warned_at_;
    std::array<std::optional<TimePoint>, 2> disk_warned_at_;  ///< For a nearly full and a full disk.
};

}  // namespace oncegate::server
