#include "store/postgres/sql/statement_cache.hpp"

namespace oncegate::store {

StatementCache::StatementCache(SchemaOptions naming)
    : naming_(std::move(naming)),
      partitions_text_(partitions_sql(naming_)),
      invalidations_text_(invalidations_sql(naming_)) {}

std::shared_ptr<const PartitionSnapshot> StatementCache::latest() const {
    const std::lock_guard lock(mutex_);
    return latest_;
}

std::shared_ptr<const PartitionSnapshot> StatementCache::learn(const PartitionSet& partitions) {
    const std::lock_guard lock(mutex_);
    if (latest_ && latest_->partitions == partitions) return latest_;
    auto& statements = statements_[{partitions.current, partitions.older}];
    if (!statements) statements = std::make_unique<const PgStatements>(naming_, partitions);
    latest_ = std::make_shared<const PartitionSnapshot>(PartitionSnapshot{partitions, statements.get()});
    return latest_;
}

}  // namespace oncegate::store
