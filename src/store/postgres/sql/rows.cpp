#include "store/postgres/sql/rows.hpp"

#include <algorithm>
#include <memory>
#include <utility>

#include "store/postgres/client/binary.hpp"
#include "store/postgres/sql/statements.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

template <std::size_t size>
std::array<std::uint8_t, size> read_array(std::string_view bytes) {
    std::array<std::uint8_t, size> array{};
    const auto count = std::min(size, bytes.size());
    std::transform(bytes.begin(), bytes.begin() + static_cast<std::ptrdiff_t>(count), array.begin(),
                   [](char byte) { return static_cast<std::uint8_t>(byte); });
    return array;
}

}  // namespace

std::int64_t read_pg_number(const PgResult& result, int row, int column) {
    return read_pg_integer(pg_bytes(result, row, column));
}

std::int64_t read_pg_ms(const PgResult& result, int row, int column) {
    return read_pg_time_ms(pg_bytes(result, row, column));
}

bool read_pg_bool(const PgResult& result, int row, int column) {
    const auto bytes = pg_bytes(result, row, column);
    return bytes.size() == 1 && bytes.front() != '\0';
}

RecordId read_pg_id(const PgResult& result, int row, int column) {
    return read_array<32>(pg_bytes(result, row, column));
}

OwnerToken read_pg_owner(const PgResult& result, int row, int column) {
    return read_array<16>(pg_bytes(result, row, column));
}

PgRecordRow read_record_row(const PgResult& result, int row) {
    PgRecordRow read;
    auto& stored = read.row;
    stored.route = pg_bytes(result, row, record_column::route);
    stored.state = static_cast<core::State>(read_pg_number(result, row, record_column::state));
    stored.attempt = static_cast<std::uint32_t>(read_pg_number(result, row, record_column::attempt));
    stored.owner = read_pg_owner(result, row, record_column::owner);
    stored.fingerprint = pg_bytes(result, row, record_column::fingerprint);
    stored.created_ms = read_pg_ms(result, row, record_column::created_at);
    stored.lease_until_ms = read_pg_ms(result, row, record_column::lease_until);
    stored.expires_ms = read_pg_ms(result, row, record_column::expires_at);
    stored.tombstone_until_ms = read_pg_ms(result, row, record_column::remembered_until);
    if (!pg_is_null(result, row, record_column::completed_at))
        stored.completed_ms = read_pg_ms(result, row, record_column::completed_at);
    stored.reason = pg_bytes(result, row, record_column::reason);
    stored.upstream_committed = read_pg_bool(result, row, record_column::upstream_committed);
    stored.trace = read_trace(pg_bytes(result, row, record_column::trace_id));
    stored.awaits_delivery = read_pg_bool(result, row, record_column::awaits_delivery);
    read.partition = static_cast<PartitionId>(read_pg_number(result, row, record_column::partition));
    read.now_ms = read_pg_ms(result, row, record_column::now);
    return read;
}

StoreResult<Record> read_record(const PgResult& result, int row, const StoredRecord& stored, core::State state) {
    auto record = make_record(read_pg_id(result, row, record_column::id), stored, state);
    if (!record) return not_applied(StoreError::Kind::unreadable, "cannot decode the record's fingerprint");
    record->now_ms = read_pg_ms(result, row, record_column::now);
    if (state != core::State::completed) return std::move(*record);
    auto response = decode_head(pg_bytes(result, row, record_column::head));
    if (!response) return not_applied(StoreError::Kind::unreadable, "cannot decode the recorded response");
    response->body = pg_bytes(result, row, record_column::body);
    response->chunks = static_cast<std::uint32_t>(read_pg_number(result, row, record_column::chunks));
    response->body_bytes = static_cast<std::uint64_t>(read_pg_number(result, row, record_column::body_bytes));
    record->response = std::make_shared<const core::StoredResponse>(std::move(*response));
    return std::move(*record);
}

Claimed read_claimed(const PgResult& result, int row, ClaimDecision decision) {
    Claimed claimed;
    claimed.attempt = static_cast<std::uint32_t>(read_pg_number(result, row, claim_column::attempt));
    claimed.took_over = claimed.attempt > 1;
    // A reclaimed record restarts at attempt 1 only if it had expired.
    claimed.after_expiry = decision != ClaimDecision::fresh && claimed.attempt == 1;
    claimed.created_ms = read_pg_ms(result, row, claim_column::created_at);
    return claimed;
}

StoreResult<PartitionSet> read_partitions(const PgResult& result) {
    std::vector<PartitionRow> rows;
    for (int row = 0; row < PQntuples(result.get()); ++row)
        rows.push_back({static_cast<PartitionId>(read_pg_number(result, row, 0)), read_pg_number(result, row, 1)});
    auto partitions = make_partition_set(std::move(rows));
    if (partitions) return std::move(*partitions);
    return not_applied(StoreError::Kind::unreachable, "table 'generations' lists no active partition");
}

Invalidations read_invalidations(const PgResult& result) {
    Invalidations invalidations;
    const auto rows = PQntuples(result.get());
    if (rows > 0) {
        invalidations.now_ms = read_pg_ms(result, 0, invalidation_column::now);
        invalidations.schema_version = read_pg_number(result, 0, invalidation_column::version);
    }
    invalidations.too_many = static_cast<std::size_t>(rows) > invalidations_listed_max;
    for (int row = 0; row < rows && !invalidations.too_many; ++row)
        if (!pg_is_null(result, row, invalidation_column::id))
            invalidations.listed.push_back(
                {read_pg_id(result, row, invalidation_column::id), read_pg_ms(result, row, invalidation_column::at)});
    return invalidations;
}

}  // namespace oncegate::store
