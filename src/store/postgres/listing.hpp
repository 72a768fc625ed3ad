#pragma once
// The PostgreSQL implementation of ListRecords. It scans the partitions from newest to oldest, reading each one
// backwards in ranges of heap pages. It uses the ID index instead if the command has an ID prefix, or if the schema has
// a single partition, because distributed databases may not have heap pages.

#include "async/task.hpp"
#include "store/command.hpp"
#include "store/postgres/maintenance.hpp"
#include "store/store.hpp"

namespace oncegate::store {

Task<StoreResult<ListRecords::Page>> list_records(QueryRunner& database, const PartitionSnapshot& snapshot,
                                                  ListRecords command);

}  // namespace oncegate::store
