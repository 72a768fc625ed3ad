#pragma once
// Replies as a server sends them, made up: in binary, for tests that play the database.

#include <string>
#include <vector>

#include "store/postgres/client/connection.hpp"
#include "store/transitions.hpp"

namespace oncegate::test {

/// The values of a row in the order of its columns; the columns that are missing at its end are null.
using PgRow = std::vector<std::string>;

store::PgReply rows(int columns, const std::vector<PgRow>& values);

std::string int4(std::int32_t value);
std::string int2(std::int16_t value);
/// A timestamptz, given as milliseconds since 1970.
std::string time_of(std::int64_t ms);

/// A row of `lookup`: what is stored, where, and under which number of the generations and at what time it was read.
PgRow record_row(std::int64_t number, std::int64_t now_ms, store::PartitionId slot, const store::RecordId& id,
                 const store::StoredRecord& stored);

}  // namespace oncegate::test
