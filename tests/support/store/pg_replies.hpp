#pragma once
// Builds PostgreSQL replies in binary format, for tests that simulate the database.

#include <string>
#include <vector>

#include "store/postgres/client/connection.hpp"
#include "store/postgres/sql/partitions.hpp"
#include "store/transitions.hpp"

namespace oncegate::test {

/// The values of a row in column order. Omitted trailing columns are null.
using PgRow = std::vector<std::string>;

store::PgReply rows(int columns, const std::vector<PgRow>& values);

std::string int4(std::int32_t value);
std::string int2(std::int16_t value);
/// Encodes milliseconds since the Unix epoch as a timestamptz.
std::string timestamptz(std::int64_t ms);

/// Builds a result row of the `lookup` statement. `number` is the current partition sequence number and `now_ms` is the
/// time of the read.
PgRow record_row(std::int64_t number, std::int64_t now_ms, store::PartitionId partition, const store::RecordId& id,
                 const store::StoredRecord& stored);

}  // namespace oncegate::test
