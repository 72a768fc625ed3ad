#pragma once
// Decodes PostgreSQL result rows into store types.

#include <optional>
#include <string_view>
#include <vector>

#include "store/postgres/client/handles.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {

/// Reads the columns of one row in the order of the select list. The result must outlive the reader and the views that
/// it returns. NULL reads as zero, false or empty.
class PgRow {
 public:
    explicit PgRow(const PgResult& result, int row = 0) : result_(&result), row_(row) {}

    /// Returns whether the next column is NULL, without advancing.
    bool is_null() const { return pg_is_null(*result_, row_, column_); }
    std::string_view bytes() { return pg_bytes(*result_, row_, column_++); }
    std::int64_t integer();
    std::uint32_t count() { return static_cast<std::uint32_t>(integer()); }
    bool boolean() { return integer() != 0; }
    /// Reads a short ID in the form of masked_id().
    RecordId id();
    RecordId full_id();
    OwnerToken owner();
    std::optional<core::State> state();

 private:
    const PgResult* result_;
    int row_;
    int column_ = 0;
};

/// Returns a reader for each row.
std::vector<PgRow> pg_rows(const PgResult& result);

inline std::size_t row_count(const PgResult& result) { return static_cast<std::size_t>(PQntuples(result.get())); }

/// Returns the label of a state in the SQL type record_state.
std::string_view pg_state_name(core::State state);

/// A row of lookup.sql. The views refer to the result.
struct PgRecord {
    RecordId id{};
    std::int64_t now_ms = 0;
    StoredRecord stored;     ///< `due_ms` holds the column expires_ms
    bool is_queued = false;  ///< the record is open and has a stored request that is not a dead letter
    std::uint32_t chunks = 0;
    std::uint64_t body_bytes = 0;
    std::string_view head;
    std::string_view body;
};

PgRecord read_pg_record(PgRow row);

/// Converts a row to a record with the effective state `state`, including its response unless `with_response` is false.
/// Fails as `unreadable` if the data is corrupt.
StoreResult<Record> decode_record(const PgRecord& row, core::State state, bool with_response = true);

}  // namespace oncegate::store
