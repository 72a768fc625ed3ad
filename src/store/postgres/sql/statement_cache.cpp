#include "store/postgres/sql/statement_cache.hpp"

namespace oncegate::store {

StatementCache::StatementCache(SchemaOptions schema_options)
    : schema_options_(std::move(schema_options)),
      partitions_text_(partitions_sql(schema_options_)),
      invalidations_text_(invalidations_sql(schema_options_)) {}

std::shared_ptr<const PartitionSnapshot> StatementCache::latest() const {
    const std::lock_guard lock(mutex_);
    return latest_;
}

std::shared_ptr<const PartitionSnapshot> StatementCache::update(const PartitionSet& partitions) {
    const std::lock_guard lock(mutex_);
    if (latest_ && latest_->partitions == partitions) return latest_;
    auto& statements = statements_[{partitions.current, partitions.older}];
    if (!statements) statements = std::make_unique<const PgStatements>(schema_options_, partitions);
    latest_ = std::make_shared<const PartitionSnapshot>(PartitionSnapshot{partitions, statements.get()});
    return latest_;
}

}  // namespace oncegate::store
