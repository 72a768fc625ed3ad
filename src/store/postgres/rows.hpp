#pragma once
// Decodes PostgreSQL result rows into store types.

#include <string_view>
#include <vector>

#include "store/postgres/client/handles.hpp"
#include "store/rows.hpp"

namespace oncegate::store {

/// Reads one row of a result, which must outlive the reader and the views that it returns.
class PgRow final : public RowReader {
 public:
    explicit PgRow(const PgResult& result, int row = 0) : result_(&result), row_(row) {}

    std::string_view bytes() override { return pg_bytes(*result_, row_, column_++); }
    std::int64_t integer() override;
    /// Reads a short ID in the form of masked_id().
    RecordId id();

 private:
    const PgResult* result_;
    int row_;
    int column_ = 0;
};

/// Returns a reader for each row.
std::vector<PgRow> pg_rows(const PgResult& result);

inline std::size_t row_count(const PgResult& result) { return static_cast<std::size_t>(PQntuples(result.get())); }

/// Reads a row of lookup.sql.
RecordRow read_pg_record(PgRow row);

}  // namespace oncegate::store
