#pragma once
// Deletes expired data in bounded steps, and counts records.

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>

#include "async/task.hpp"
#include "store/command.hpp"
#include "store/postgres/query_runner.hpp"

namespace oncegate::store {

/// The maintenance state of one process. Thread-safe.
class Maintenance {
 public:
    Maintenance();

    /// Runs one Reap step, or does nothing if another instance is the maintenance leader.
    Task<StoreResult<Reaped>> reap(QueryRunner& database, Reap command) const;

    /// Estimates the number of records from a sample of table pages, and counts the open ones exactly unless there are
    /// very many.
    Task<StoreResult<std::optional<RecordCounts>>> count_records(QueryRunner& database);

 private:
    const std::string name_;
    /// The fraction of pages to sample in parts per million. It adapts to the size of the table.
    std::atomic<std::int64_t> sample_ppm_ = 10;
};

}  // namespace oncegate::store
