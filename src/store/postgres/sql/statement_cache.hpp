#pragma once
// What this process knows of the generations of one database, shared by all its connections. Thread-safe.

#include <map>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {

/// The generations as they were when somebody last looked, and the statements for them. `statements` lives as long as
/// the StatementCache it came from: prepared statements are known by the place of their text.
struct PartitionSnapshot {
    PartitionSet partitions;
    const PgStatements* statements = nullptr;
};

class StatementCache {
 public:
    explicit StatementCache(SchemaOptions naming);

    /// Null before the first look.
    std::shared_ptr<const PartitionSnapshot> latest() const;

    /// What somebody has just read becomes the latest view.
    std::shared_ptr<const PartitionSnapshot> learn(const PartitionSet& partitions);

    const std::string& partitions_text() const { return partitions_text_; }
    const std::string& invalidations_text() const { return invalidations_text_; }

 private:
    using Arrangement = std::pair<PartitionId, std::vector<PartitionId>>;

    SchemaOptions naming_;
    std::string partitions_text_;
    std::string invalidations_text_;
    mutable std::mutex mutex_;
    std::shared_ptr<const PartitionSnapshot> latest_;
    /// By which slot is current and which are older, never forgotten: the slots take turns, so there are only so many.
    std::map<Arrangement, std::unique_ptr<const PgStatements>> statements_;
};

}  // namespace oncegate::store
