#pragma once
// Decodes PostgreSQL result rows into store types.

#include <optional>

#include "store/postgres/client/handles.hpp"
#include "store/postgres/sql/partitions.hpp"
#include "store/store.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {

/// A `lookup` row: the record, its partition and the store's time at the read.
struct PgRecordRow {
    StoredRecord row;
    PartitionId partition = 0;
    std::int64_t now_ms = 0;
};

RecordId read_pg_id(const PgResult& result, int row, int column);
OwnerToken read_pg_owner(const PgResult& result, int row, int column);

PgRecordRow read_record_row(const PgResult& result, int row);

/// Decodes a `lookup` row into a record with the effective state `state`. Fails as `unreadable` if the data is corrupt.
StoreResult<Record> read_record(const PgResult& result, int row, const StoredRecord& stored, core::State state);

/// Decodes the result of a successful claim.
Claimed read_claimed(const PgResult& result, int row, ClaimDecision decision);

std::int64_t read_pg_number(const PgResult& result, int row, int column);
std::int64_t read_pg_ms(const PgResult& result, int row, int column);
bool read_pg_bool(const PgResult& result, int row, int column);

/// Decodes the result of partitions_sql(). Fails if no partition is in use.
StoreResult<PartitionSet> read_partitions(const PgResult& result);

/// Decodes the result of invalidations_sql().
Invalidations read_invalidations(const PgResult& result);

}  // namespace oncegate::store
