#include "store/postgres/rows.hpp"

#include "store/postgres/client/binary.hpp"
#include "store/postgres/client/short_id.hpp"

namespace oncegate::store {
std::int64_t PgRow::integer() { return read_pg_integer(bytes()); }
RecordId PgRow::id() { return expand_short_id(bytes()); }

std::vector<PgRow> pg_rows(const PgResult& result) {
    std::vector<PgRow> rows;
    rows.reserve(row_count(result));
    for (int row = 0; row < PQntuples(result.get()); ++row) rows.emplace_back(result, row);
    return rows;
}

RecordRow read_pg_record(PgRow row) {
    RecordRow record;
    row.id();
    record.id = row.full_id();
    record.now_ms = row.integer();
    read_record_columns(row, record);
    record.head = row.bytes();
    record.body = row.bytes();
    return record;
}

}  // namespace oncegate::store
