#pragma once
// Models PostgreSQL for a single key: snapshot visibility, table locks, and the write statements in
// src/store/postgres/sql and the migrations. The model uses the production state transitions. Each partitioning rule
// can be disabled to show that it is necessary.

#include <optional>
#include <string>
#include <vector>

#include "store/postgres/sql/partitions.hpp"
#include "store/transitions.hpp"

namespace oncegate::test {

/// The partitioning rule to disable.
enum class Omitted {
    none,
    share_lock,           ///< a claim holds a shared lock on the partition list, which blocks rotation
    snapshot_after_lock,  ///< a claim takes its snapshot after it acquires its locks
    sequence_check,       ///< a statement has no effect if a rotation occurred after it was built
    move_on_update,       ///< an update moves a record from an older partition to the current one
    scan,                 ///< live records are moved before their partition is truncated
};

struct ModelPartition {
    std::int64_t number = 0;                 ///< the sequence number, or 0 if the partition is free
    std::optional<store::StoredRecord> row;  ///< the key's record, if it is in this partition
};

/// The committed data, indexed by partition ID.
using ModelTables = std::vector<ModelPartition>;

store::PartitionSet partition_set(const ModelTables& tables);

/// A running statement, which forms its own transaction. It first acquires its snapshot and locks, and later commits.
/// Writing and committing are one step, because a conflicting statement waits and then sees the committed result.
struct ModelStatement {
    enum class Kind { claim, reclaim, complete, move_live_rows };

    Kind kind;
    const store::Operation* operation;  ///< null for `move_live_rows`
    store::PartitionSet built_for;      ///< the partition set for which the statement was built
    store::PartitionId partition;       ///< the partition of the target record, or the current one for a claim

    bool is_current = false;  ///< `built_for` is still current in the statement's snapshot
    bool has_record = false;  ///< the snapshot has a record in a partition that the statement searches
    bool is_locked = false;   ///< the statement holds locks on its tables

    bool uses(store::PartitionId id) const;
};

/// Returns a string that uniquely identifies the value.
std::string describe(const ModelTables& tables);
std::string describe(const ModelStatement& statement);

class ModelDatabase {
 public:
    static constexpr std::int64_t now_ms = 1'800'000'000'000;
    using Row = std::optional<store::StoredRecord>;
    using RunningStatements = std::vector<const ModelStatement*>;

    explicit ModelDatabase(Omitted omitted) : omitted_(omitted) {}

    ModelStatement begin(const ModelTables& tables, ModelStatement::Kind kind, const store::Operation* operation,
                         const store::PartitionSet& built_for, store::PartitionId partition) const;
    /// Commits the statement. Returns the row that it wrote, or nullopt if it had no effect.
    Row commit(ModelTables& tables, const ModelStatement& statement) const;

    /// These model the SQL functions turn_generation() and empty_generation(). Both need exclusive table locks and
    /// return false if another statement holds a conflicting lock.
    bool rotate(ModelTables& tables, const RunningStatements& others) const;
    static bool truncate(ModelTables& tables, const RunningStatements& others, store::PartitionId partition,
                         std::int64_t number);

 private:
    Omitted omitted_;
};

}  // namespace oncegate::test
