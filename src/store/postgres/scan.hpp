#pragma once
// Scans of an index on a time column whose cost does not depend on the number of dead index entries.
//
// While any transaction holds an old snapshot, PostgreSQL keeps the entries of deleted rows and visits each of them in
// every scan. LIMIT counts only live rows, so the work must be limited by a range of times and by a timeout.

#include <chrono>
#include <cstdint>
#include <functional>
#include <limits>
#include <span>
#include <vector>

#include "async/task.hpp"
#include "store/operation.hpp"
#include "store/postgres/client/query.hpp"
#include "store/postgres/query_runner.hpp"
#include "store/postgres/rows.hpp"

namespace oncegate::store {

/// The time after which the server cancels a statement that may visit any number of dead rows.
inline constexpr milliseconds scan_timeout{200};
/// A scan of a range of times up to this length needs no timeout, because the request rate limits its size.
inline constexpr milliseconds short_scan_range{4'000};

/// A row that a scan found. It is valid while Scan::process runs.
struct ScanRow {
    std::int64_t time_ms = 0;
    RecordId id{};  ///< In the form of masked_id().
    PgRow rest;     ///< The remaining columns.
};

/// Describes one step of a scan.
struct Scan {
    /// Lists rows in order of time, with the time and the ID as its first columns. The parameters are the earliest
    /// time, the latest time, an array of IDs to omit, the row limit, and `parameters`.
    Sql find{};
    std::vector<PgParameter> parameters{};
    std::int64_t now_ms = 0;    ///< The store's time.
    std::int64_t until_ms = 0;  ///< The latest time of a row to process, inclusive.
    milliseconds overlap{0};    ///< How far before `until_ms` the next step starts, to find rows that commit late.
    std::size_t limit = 0;      ///< The maximum number of rows to process.
    /// Processes rows and returns how many of the first ones are finished. The next step finds the others again. After
    /// an error of the kind `locked`, it is called with fewer rows, and a single locked row is skipped.
    std::function<Task<StoreResult<std::size_t>>(std::span<const ScanRow>)> process{};
};

/// The progress of a periodic scan. Not thread-safe.
///
/// The *head* resumes where the previous step stopped. The *sweep* repeatedly reads the range before the head, in
/// pieces and for at most 5% of the time unless rows are overdue. It finds the rows that the head skipped and those
/// that appeared behind it, for example after a late commit or a restore. No row is therefore lost, whatever the
/// position of the head.
class ScanCursor {
 public:
    /// Runs one step, and returns whether more rows are waiting. The arguments must outlive the task.
    Task<StoreResult<bool>> step(QueryRunner& database, const Scan& scan);

 private:
    struct Position {
        std::int64_t from_ms = 0;
        std::vector<RecordId> finished{};  ///< The rows with the time `from_ms` that were processed or skipped.
    };
    struct Page;

    Task<StoreResult<Page>> sweep(QueryRunner& database, const Scan& scan);
    Task<StoreResult<Page>> read_page(QueryRunner& database, const Scan& scan, Position& position,
                                      std::int64_t until_ms, std::size_t limit);

    static constexpr std::int64_t unlimited = std::numeric_limits<std::int64_t>::max() / 4;

    Position head_;
    Position sweep_;
    std::int64_t sweep_range_ms_ = unlimited;  ///< The length of the sweep's next piece.
    std::int64_t swept_ms_ = 0;                ///< The store's time at the last sweep.
    milliseconds sweep_pause_{0};
    bool is_sweep_urgent_ = false;                ///< The head has skipped a range that it could not read in time.
    milliseconds latency_ = milliseconds::max();  ///< The shortest duration of a search.
};

}  // namespace oncegate::store
