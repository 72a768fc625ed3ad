#pragma once
// The PostgreSQL implementation of ListRecords. It scans records from newest to oldest, or in ID order if the command
// has an ID prefix.

#include "async/task.hpp"
#include "store/command.hpp"
#include "store/postgres/query_runner.hpp"

namespace oncegate::store {

/// `command` must outlive the task.
Task<StoreResult<ListRecords::Page>> list_records(QueryRunner& database, const ListRecords& command);

}  // namespace oncegate::store
