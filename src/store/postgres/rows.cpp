#include "store/postgres/rows.hpp"

#include <algorithm>
#include <array>
#include <memory>
#include <utility>

#include "store/postgres/client/binary.hpp"
#include "store/postgres/client/short_id.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

constexpr std::array<std::pair<core::State, std::string_view>, 5> state_labels{{
    {core::State::in_flight, "in_flight"},
    {core::State::unknown, "unknown"},
    {core::State::completed, "completed"},
    {core::State::not_replayable, "not_replayable"},
    {core::State::tombstone, "tombstone"},
}};

template <class Array>
Array to_array(std::string_view bytes) {
    Array array{};
    bytes.copy(reinterpret_cast<char*>(array.data()), array.size());
    return array;
}

}  // namespace

std::int64_t PgRow::integer() { return read_pg_integer(bytes()); }
RecordId PgRow::id() { return expand_short_id(bytes()); }
RecordId PgRow::full_id() { return to_array<RecordId>(bytes()); }
OwnerToken PgRow::owner() { return to_array<OwnerToken>(bytes()); }

std::optional<core::State> PgRow::state() {
    const auto label = bytes();
    for (const auto& [state, name] : state_labels)
        if (name == label) return state;
    return std::nullopt;
}

std::vector<PgRow> pg_rows(const PgResult& result) {
    std::vector<PgRow> rows;
    rows.reserve(row_count(result));
    for (int row = 0; row < PQntuples(result.get()); ++row) rows.emplace_back(result, row);
    return rows;
}

std::string_view pg_state_name(core::State state) {
    return std::ranges::find(state_labels, state, [](const auto& label) { return label.first; })->second;
}

PgRecord read_pg_record(PgRow row) {
    PgRecord record;
    auto& stored = record.stored;
    row.id();
    record.id = row.full_id();
    record.now_ms = row.integer();
    stored.route = row.bytes();
    // A state that a later release added must block its key.
    stored.state = row.state().value_or(core::State::not_replayable);
    stored.attempt = row.count();
    stored.owner = row.owner();
    stored.fingerprint = row.bytes();
    stored.created_ms = row.integer();
    stored.lease_until_ms = row.integer();
    // The column holds the effective expiry time. StoredRecord holds the original one, from which that is derived.
    stored.due_ms = row.integer();
    stored.expires_ms = stored.created_ms + row.integer();
    stored.tombstone_until_ms = stored.expires_ms + row.integer();
    if (stored.state == core::State::tombstone) stored.tombstone_until_ms = stored.due_ms;
    if (const auto completed_ms = row.integer(); completed_ms != 0) stored.completed_ms = completed_ms;
    stored.reason = row.bytes();
    stored.upstream_committed = row.boolean();
    stored.trace = read_trace(row.bytes());
    stored.summary = row.bytes();
    record.is_queued = row.boolean();
    stored.awaits_delivery = row.boolean();
    record.chunks = row.count();
    record.body_bytes = static_cast<std::uint64_t>(row.integer());
    record.head = row.bytes();
    record.body = row.bytes();
    return record;
}

StoreResult<Record> decode_record(const PgRecord& row, core::State state, bool with_response) {
    auto record = make_record(row.id, row.stored, state);
    if (!record) return not_applied(StoreError::Kind::unreadable, "cannot decode the record's fingerprint");
    record->now_ms = row.now_ms;
    if (state != core::State::completed || !with_response) return std::move(*record);
    auto response = decode_head(row.head);
    if (!response) return not_applied(StoreError::Kind::unreadable, "cannot decode the recorded response");
    response->body = row.body;
    response->chunks = row.chunks;
    response->body_bytes = row.body_bytes;
    record->response = std::make_shared<const core::StoredResponse>(std::move(*response));
    return std::move(*record);
}

}  // namespace oncegate::store
