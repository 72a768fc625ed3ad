#pragma once
// Rows of results as the rules' values (pure).

#include <optional>

#include "store/postgres/client/handles.hpp"
#include "store/postgres/sql/partitions.hpp"
#include "store/store.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {

/// A row of `lookup`: where it lies, and the time at which the database read it.
struct PgRecordRow {
    StoredRecord row;
    PartitionId slot = 0;
    std::int64_t now_ms = 0;
};

RecordId read_pg_id(const PgResult& result, int row, int column);
OwnerToken read_pg_owner(const PgResult& result, int row, int column);

PgRecordRow read_record_row(const PgResult& result, int row);

/// The record that a `lookup` row is at `state`, or a fault (refused) when its stored bytes cannot be read.
StoreResult<Record> read_record(const PgResult& result, int row, const StoredRecord& stored, core::State state);

/// What a granted claim is told.
Claimed read_claimed(const PgResult& result, int row, ClaimDecision granted);

std::int64_t read_pg_number(const PgResult& result, int row, int column);
std::int64_t read_pg_ms(const PgResult& result, int row, int column);
bool read_pg_bool(const PgResult& result, int row, int column);

/// The generations that the rows of partitions_sql tell of; a fault when there is none.
StoreResult<PartitionSet> read_partitions(const PgResult& result);

/// The rows of invalidations_sql.
Invalidations read_invalidations(const PgResult& result);

}  // namespace oncegate::store
