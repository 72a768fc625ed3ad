#pragma once
// Walks through records for people who look for some: the youngest generation first, each from its end, so many pages
// at a time. One scope's records lie together in the index and are read from there; so are all of a schema with one
// slot, whose database may have no pages to speak of.

#include "async/task.hpp"
#include "store/command.hpp"
#include "store/postgres/maintenance.hpp"
#include "store/store.hpp"

namespace oncegate::store {

Task<StoreResult<ListRecords::Page>> list_records(QueryRunner& database, const PartitionSnapshot& view,
                                                  ListRecords command);

}  // namespace oncegate::store
