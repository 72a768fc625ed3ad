#pragma once
// Decodes the result rows that the PostgreSQL and SQLite statements have in common.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "store/command.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {

/// Reads the columns of one row in the order of the select list. NULL reads as zero, false or empty.
class RowReader {
 public:
    virtual ~RowReader() = default;

    /// Reads a text or binary column. The view is valid as long as the row is.
    virtual std::string_view bytes() = 0;
    virtual std::int64_t integer() = 0;

    std::string text() { return std::string(bytes()); }
    std::uint32_t count() { return static_cast<std::uint32_t>(integer()); }
    bool boolean() { return integer() != 0; }
    RecordId full_id();
    OwnerToken owner();
    /// Reads the three columns `cause`, `cause_status` and `note`.
    core::Cause cause();
    /// Returns nullopt for NULL and for a state that this release does not know.
    std::optional<core::State> state();
};

/// A record as lookup.sql returns it.
struct RecordRow {
    RecordId id{};
    std::int64_t now_ms = 0;
    StoredRecord stored;
    bool is_queued = false;  ///< The record is open and has a stored request that is not a dead letter.
    std::uint32_t chunks = 0;
    std::uint64_t body_bytes = 0;
    std::string_view head;  ///< `head` and `body` refer to the row that they were read from.
    std::string_view body;
};

/// Reads the columns of lookup.sql from `route` to `body_bytes`.
void read_record_columns(RowReader& row, RecordRow& record);

/// Converts a row to a record with the effective state `state`, including its response unless `with_response` is false.
/// Fails as `unreadable` if the data is corrupt.
StoreResult<Record> decode_record(const RecordRow& row, core::State state, bool with_response = true);

/// Reads the columns of a due request that follow its ID and route.
DueRequest read_due_request(const RecordId& id, std::string route, RowReader& row);

/// Converts a row to the value of DueRequest::record. An expired record is reported as a tombstone.
std::optional<Record> due_record(const RecordRow& row);

DeliveryStatus read_status(RowReader& row);
core::FirstMessage read_first_message(RowReader& row);
inline Guard read_guard(RowReader& row) { return {row.full_id(), row.owner()}; }
inline std::int64_t read_integer(RowReader& row) { return row.integer(); }
inline StoredRoute read_stored_route(RowReader& row) { return {row.text(), row.text()}; }

}  // namespace oncegate::store
