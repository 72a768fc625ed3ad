#pragma once
// Builds PostgreSQL results in binary format, for tests of code that only decodes them.

#include <string>
#include <vector>

#include "store/postgres/client/handles.hpp"
#include "store/transitions.hpp"

namespace oncegate::test {

/// The values of a row in column order.
using PgValues = std::vector<std::string>;

/// Builds a result from rows of equal length.
store::PgResult pg_result(const std::vector<PgValues>& rows);

std::string int8(std::int64_t value);

/// Builds a row of lookup.sql. `now_ms` is the time of the read.
PgValues record_row(std::int64_t now_ms, const store::RecordId& id, const store::StoredRecord& stored);

}  // namespace oncegate::test
