#pragma once
// Looks after the generations of one database, a bounded step at a time: turns them, walks through those whose records
// have mostly expired, empties them, and counts what is in them. One instance at a time does so, and one step at a time
// in it. Thread-safe.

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
    /// Reads what the generations are now.
    virtual Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> refresh_snapshot() = 0;
};

class Maintenance {
 public:
    Maintenance();

    /// The next step, if there is one for us to take. While we are the keeper each says what was counted last.
    Task<StoreResult<Reaped>> step(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> view);

 private:
    /// A walk under way: the page to go on from, and how many at a time.
    struct Scan {
        ScanPartition of;
        std::int64_t next_page = 0;
        std::int64_t step_pages = 1;
    };
    /// A count of the open records under way, in the pages that there were when it began. The oldest generation comes
    /// first: what moves meanwhile moves to the end of the current one, so that hardly anything is met twice.
    struct Count {
        std::vector<PartitionSample> slots;
        std::size_t next_slot = 0;
        std::int64_t next_page = 0;
        std::int64_t step_pages = sample_pages;
        PgOpenRecords found;
        std::chrono::nanoseconds spent{0};
    };
    struct State {
        std::optional<Scan> scan;
        std::int64_t sample_at_ms = 0;  ///< not before this, by the store's clock
        std::optional<Count> count;
        std::int64_t count_at_ms = 0;       ///< likewise
        std::optional<PgOpenRecords> open;  ///< as the last count found them
        std::optional<RecordCounts> counts;
        /// When the locks for turning or emptying could not be had: not again before this, and how long the pause was.
        std::int64_t lock_at_ms = 0;
        std::int64_t lock_pause_ms = 0;
    };

    Task<StoreResult<Reaped>> take_step(QueryRunner& database, const PartitionSnapshot& view, State& state);
    Task<StoreResult<Reaped>> sample(QueryRunner& database, const PartitionSnapshot& view, State& state,
                                     std::int64_t now_ms);
    static Task<StoreResult<Reaped>> continue_count(QueryRunner& database, const PartitionSnapshot& view, State& state,
                                                    std::int64_t now_ms);
    static void end_count(State& state, std::int64_t now_ms);
    static Task<StoreResult<Reaped>> continue_scan(QueryRunner& database, const PartitionSnapshot& view, State& state,
                                                   std::int64_t now_ms);
    /// Turning or emptying: a statement that needs a table for itself.
    static Task<StoreResult<Reaped>> change_partitions(QueryRunner& database, PgQuery query, State& state,
                                                       std::int64_t now_ms);

    std::string name_;
    std::shared_ptr<std::atomic<bool>> running_ = std::make_shared<std::atomic<bool>>(false);
    State state_;  ///< used only by the step that set running_
};

}  // namespace oncegate::store
