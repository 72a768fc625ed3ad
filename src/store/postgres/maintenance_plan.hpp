#pragma once
// Decides when to rotate the partitions and which one to truncate. A partition is truncated once most of its records
// have expired. The remaining live records are first moved to the current partition.

#include <cstdint>
#include <optional>
#include <variant>
#include <vector>

#include "store/postgres/sql/partitions.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// Statistics for one partition in use. The record counts cover only the sampled pages.
struct PartitionSample {
    std::int64_t number = 0;
    PartitionId partition = 0;
    std::int64_t age_ms = 0;  ///< time since the partition became current
    std::int64_t pages = 0;   ///< the size of the record table
    std::int64_t ttl_ms = 0;  ///< the 90th percentile of the record TTLs
    RecordCounts sampled;
    std::uint64_t dead = 0;  ///< expired records that need no tombstone

    std::uint64_t alive() const;
    std::uint64_t rows() const;
    /// Returns the factor that extrapolates the sampled counts to the whole partition.
    double scale() const;
};

/// Makes a free partition the current one.
struct RotatePartitions {};

/// Scans a whole partition, moves its live records to the current partition, and then truncates it.
struct ScanPartition {
    PartitionId partition = 0;
    std::int64_t number = 0;
    std::int64_t pages = 0;  ///< the table size, which is final because the partition no longer receives inserts
};

using MaintenanceStep = std::variant<std::monostate, RotatePartitions, ScanPartition>;

/// Returns the next step, or monostate if none is due. `partition_count` includes free partitions.
MaintenanceStep next_maintenance_step(const std::vector<PartitionSample>& samples, std::size_t partition_count);

/// Returns the delay until the next sample when no step is due.
milliseconds sample_interval(const std::vector<PartitionSample>& samples);

/// The number of unfinished records in all partitions. They are counted by a full scan, because sampling would miss a
/// few unknown outcomes among millions of completed records, and operators need to know about those.
struct PgOpenRecords {
    std::uint64_t in_flight = 0;
    std::uint64_t unknown = 0;
};

/// Returns the number of records in each state across all partitions. The in-flight and `unknown` counts come from
/// `open`. The other counts are extrapolated from `samples`.
RecordCounts estimate_counts(const std::vector<PartitionSample>& samples, const PgOpenRecords& open);

/// Returns how long to wait before counting unfinished records again, given that the last count took `elapsed`.
/// Counting is throttled because it scans whole tables. An index on `state` would avoid the scan, but completing a
/// record could then no longer use PostgreSQL's cheaper heap-only tuple (HOT) update.
milliseconds count_pause(std::chrono::nanoseconds elapsed);

}  // namespace oncegate::store
