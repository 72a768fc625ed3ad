#pragma once
// When the generations turn and which older one is emptied (pure). The rules are about the bulk of the records: what
// outlives its neighbours is carried over, so no long-lived record holds a generation.

#include <cstdint>
#include <optional>
#include <variant>
#include <vector>

#include "store/postgres/sql/partitions.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// What a survey says of one slot that holds a generation. The counts are of the pages that were drawn.
struct PartitionSample {
    std::int64_t number = 0;
    PartitionId slot = 0;
    std::int64_t age_ms = 0;   ///< since the generation began
    std::int64_t pages = 0;    ///< of the table of records
    std::int64_t life_ms = 0;  ///< how long nine in ten of the records are to live
    RecordCounts sampled;
    std::uint64_t dead = 0;  ///< expired, and not to be remembered

    std::uint64_t alive() const;
    std::uint64_t rows() const;
    /// By how much more there is than what was drawn.
    double scale() const;
};

/// The next generation begins.
struct RotatePartitions {};

/// The slot is walked through from end to end: what is alive is carried to the current generation, and then it is
/// emptied.
struct ScanPartition {
    PartitionId slot = 0;
    std::int64_t number = 0;
    std::int64_t pages = 0;  ///< how many there are, now that nothing is inserted any more
};

using MaintenanceStep = std::variant<std::monostate, RotatePartitions, ScanPartition>;

/// What to do next, if anything. `slots`: how many there are in all.
MaintenanceStep next_maintenance_step(const std::vector<PartitionSample>& samples, std::size_t slots);

/// How long the next survey can wait when this one led to nothing.
milliseconds sample_interval(const std::vector<PartitionSample>& samples);

/// The records of all slots whose outcome is open. They are counted one by one: a few unknown outcomes among millions
/// of completed records are what an operator must hear of, and no sample finds them.
struct PgOpenRecords {
    std::uint64_t in_flight = 0;
    std::uint64_t unknown = 0;
};

/// The records of all slots by their state; those that `open` does not say, as far as the drawn pages tell.
RecordCounts estimate_counts(const std::vector<PartitionSample>& samples, const PgOpenRecords& open);

/// How long the next count waits at least after one that took so long. A count reads whole tables: no index tells a
/// record's state, for then completing one could not leave the indexes alone.
milliseconds count_pause(std::chrono::nanoseconds took);

}  // namespace oncegate::store
