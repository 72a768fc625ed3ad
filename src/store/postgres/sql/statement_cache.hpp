#pragma once
// Caches the partition layout of one database and the SQL generated for it. All connections share the cache.
// Thread-safe.

#include <map>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {

/// A partition layout and its statements. `statements` stays valid for the lifetime of the StatementCache, because
/// connections identify prepared statements by the address of their SQL text.
struct PartitionSnapshot {
    PartitionSet partitions;
    const PgStatements* statements = nullptr;
};

class StatementCache {
 public:
    explicit StatementCache(SchemaOptions schema_options);

    /// Returns the latest snapshot, or null before the first update().
    std::shared_ptr<const PartitionSnapshot> latest() const;

    /// Makes `partitions` the latest layout and returns its snapshot.
    std::shared_ptr<const PartitionSnapshot> update(const PartitionSet& partitions);

    const std::string& partitions_text() const { return partitions_text_; }
    const std::string& invalidations_text() const { return invalidations_text_; }

 private:
    using Layout = std::pair<PartitionId, std::vector<PartitionId>>;

    SchemaOptions schema_options_;
    std::string partitions_text_;
    std::string invalidations_text_;
    mutable std::mutex mutex_;
    std::shared_ptr<const PartitionSnapshot> latest_;
    /// The generated SQL for each partition layout seen so far. No eviction is needed, because a fixed set of
    /// partitions allows only a limited number of layouts.
    std::map<Layout, std::unique_ptr<const PgStatements>> statements_;
};

}  // namespace oncegate::store
