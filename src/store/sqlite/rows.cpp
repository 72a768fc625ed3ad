#include "store/sqlite/rows.hpp"

#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

/// Column indexes, which must match the order of row_columns.
namespace row_column {
enum : int {
    rowid,
    id,
    route,
    state,
    attempt,
    owner,
    fingerprint,
    created_at,
    lease_until,
    expires_at,
    remembered_until,
    due_at,
    completed_at,
    reason,
    upstream_committed,
    chunks,
    body_bytes,
    trace_id,
    summary,
    awaits_delivery,
    count,
};
}
static_assert(row_column::count == row_columns_count);

}  // namespace

const std::string_view row_columns =
    "rowid, id, route, state, attempt, owner, fingerprint, created_at, lease_until, expires_at, remembered_until,"
    " due_at, completed_at, reason, upstream_committed, chunks, body_bytes, trace_id, summary,"
    " CASE WHEN state < 2 THEN EXISTS (SELECT 1 FROM requests q WHERE q.id = records.id AND"
    " q.created_at = records.created_at AND q.acknowledged = 1 AND q.given_up = 0) ELSE 0 END AS awaits_delivery";

SqliteRow read_row(const SqliteStatement& statement) {
    SqliteRow row;
    row.rowid = statement.integer(row_column::rowid);
    copy_into(row.id, statement.bytes(row_column::id));
    auto& record = row.record;
    record.route = statement.bytes(row_column::route);
    record.state = static_cast<core::State>(statement.integer(row_column::state));
    record.attempt = static_cast<std::uint32_t>(statement.integer(row_column::attempt));
    copy_into(record.owner, statement.bytes(row_column::owner));
    record.fingerprint = statement.bytes(row_column::fingerprint);
    record.created_ms = statement.integer(row_column::created_at);
    record.lease_until_ms = statement.integer(row_column::lease_until);
    record.expires_ms = statement.integer(row_column::expires_at);
    record.tombstone_until_ms = statement.integer(row_column::remembered_until);
    record.due_ms = statement.integer(row_column::due_at);
    if (!statement.is_null(row_column::completed_at)) record.completed_ms = statement.integer(row_column::completed_at);
    record.reason = statement.bytes(row_column::reason);
    record.upstream_committed = statement.integer(row_column::upstream_committed) != 0;
    record.trace = read_trace(statement.bytes(row_column::trace_id));
    record.summary = statement.bytes(row_column::summary);
    record.awaits_delivery = statement.integer(row_column::awaits_delivery) != 0;
    row.chunks = static_cast<std::uint32_t>(statement.integer(row_column::chunks));
    row.body_bytes = static_cast<std::uint64_t>(statement.integer(row_column::body_bytes));
    return row;
}

}  // namespace oncegate::store
