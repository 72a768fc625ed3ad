#pragma once
// Maintains the partitions in bounded steps: it rotates them, moves the live records out of mostly expired ones,
// truncates those, and counts records. Only the leader instance does this, one step at a time. Thread-safe.

#include <atomic>
#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "async/task.hpp"
#include "store/postgres/client/connection.hpp"
#include "store/postgres/maintenance_plan.hpp"
#include "store/postgres/sql/statement_cache.hpp"

namespace oncegate::store {

/// Runs single statements outside a batch.
class QueryRunner {
 public:
    virtual ~QueryRunner() = default;
    virtual Task<StoreResult<PgReply>> execute(PgQuery query) = 0;
    /// Reads the current partition layout from the database.
    virtual Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> refresh_snapshot() = 0;
};

class Maintenance {
 public:
    Maintenance();

    /// Runs the next maintenance step, if one is due and this instance is the leader. The leader's result includes the
    /// latest record counts.
    Task<StoreResult<Reaped>> step(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> snapshot);

 private:
    /// The progress of a scan that moves live records out of a partition.
    struct Scan {
        ScanPartition target;
        std::int64_t next_page = 0;
        std::int64_t step_pages = 1;
    };
    /// The progress of a count of in-flight and `unknown` records. It covers the pages that existed at its start,
    /// oldest partition first. Records that move during the count go to the end of the current partition, so they are
    /// rarely counted twice.
    struct Count {
        std::vector<PartitionSample> samples;
        std::size_t next_sample = 0;
        std::int64_t next_page = 0;
        std::int64_t step_pages = sample_pages;
        PgOpenRecords found;
        std::chrono::nanoseconds query_time{0};
    };
    struct State {
        std::optional<Scan> scan;
        std::int64_t sample_at_ms = 0;  ///< the earliest store time for the next sample
        std::optional<Count> count;
        std::int64_t count_at_ms = 0;       ///< the earliest store time for the next count
        std::optional<PgOpenRecords> open;  ///< the result of the last count
        std::optional<RecordCounts> counts;
        /// The earliest retry time and the current backoff after a rotation or truncation failed to get its lock.
        std::int64_t lock_at_ms = 0;
        std::int64_t lock_backoff_ms = 0;
    };

    Task<StoreResult<Reaped>> run_step(QueryRunner& database, const PartitionSnapshot& snapshot, State& state);
    Task<StoreResult<Reaped>> sample(QueryRunner& database, const PartitionSnapshot& snapshot, State& state,
                                     std::int64_t now_ms);
    static Task<StoreResult<Reaped>> continue_count(QueryRunner& database, const PartitionSnapshot& snapshot,
                                                    State& state, std::int64_t now_ms);
    static void end_count(State& state, std::int64_t now_ms);
    static Task<StoreResult<Reaped>> continue_scan(QueryRunner& database, const PartitionSnapshot& snapshot,
                                                   State& state, std::int64_t now_ms);
    /// Runs a rotation or truncation statement, which needs an exclusive table lock.
    static Task<StoreResult<Reaped>> change_partitions(QueryRunner& database, PgQuery query, State& state,
                                                       std::int64_t now_ms);

    std::string name_;
    std::shared_ptr<std::atomic<bool>> running_ = std::make_shared<std::atomic<bool>>(false);
    State state_;  ///< used only by the step that set running_
};

}  // namespace oncegate::store
