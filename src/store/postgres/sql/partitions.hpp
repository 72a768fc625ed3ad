#pragma once
// The partition layout. A claim searches the older partitions and then inserts into the current one. See
// store/README.md for the design and its invariants.

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace oncegate::store {

/// Identifies a partition, which consists of the tables records_N and responses_N.
using PartitionId = int;

/// The partition layout at one point in time. `number` is the sequence number of the current partition and increases
/// with each rotation. While it matches the database, new keys go into `current` and all records are in `current` or
/// `older`.
struct PartitionSet {
    std::int64_t number = 1;
    PartitionId current = 0;
    std::vector<PartitionId> older;  ///< newest first, excluding free partitions
    std::size_t count = 1;

    /// Returns whether the schema has several partitions that are filled and truncated in turn. The schema for
    /// distributed databases has only one, and its expired records are deleted individually.
    bool rotates() const { return count > 1; }

    friend bool operator==(const PartitionSet&, const PartitionSet&) = default;
};

/// A row of the `generations` table, which lists the partitions.
struct PartitionRow {
    PartitionId partition = 0;
    std::int64_t number = 0;  ///< the sequence number, or 0 if the partition is free
};

/// Builds the layout from `rows`. Returns nullopt if no partition is in use, which cannot happen in a valid schema.
std::optional<PartitionSet> make_partition_set(std::vector<PartitionRow> rows);

/// The approximate number of pages that are sampled in each partition.
inline constexpr std::int64_t sample_pages = 64;

/// Settings for generating SQL.
struct SchemaOptions {
    std::string schema = "oncegate";
    std::string clock_sql = "clock_timestamp()";  ///< the expression for the store's current time
};

/// Selects whether a statement also writes to the `requests` table, which holds requests for background delivery. Most
/// records have no stored request, so the `no` variant saves the cost of accessing that table.
enum class WithRequest : std::uint8_t { no, yes };

}  // namespace oncegate::store
