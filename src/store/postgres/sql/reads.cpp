// The SQL that reads records and their pieces.

#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

/// One SELECT a slot, all in one.
template <class SelectOf>
std::string over_all(const PgSql& sql, const SelectOf& select_of) {
    std::string text;
    for (const auto slot : sql.live()) text.append(text.empty() ? "" : " UNION ALL ").append(select_of(slot));
    return text;
}

std::string slot_column(PartitionId slot) { return std::to_string(slot) + "::int2 AS slot"; }

}  // namespace

std::string lookup_sql(const PgSql& sql) {
    const auto select_of = [&](PartitionId slot) {
        return "SELECT " + slot_column(slot) +
               ", r.id, r.route, r.state, r.attempt, r.owner, r.fingerprint, r.created_at, r.lease_until, r.expires_at,"
               " r.remembered_until, r.completed_at, r.reason, r.committed_owner = r.owner, r.trace_id, " +
               awaits_delivery(sql, "r") + " AS awaits_delivery, r.chunks, r.body_bytes, p.head, p.body FROM " +
               sql.records(slot) + " r LEFT JOIN " + sql.responses(slot) +
               " p ON r.state = 2 AND p.owner = r.owner AND p.id = r.id WHERE r.id = ANY ($1::bytea[])";
    };
    return sql.reading_clock() + " SELECT c.number, c.now, f.* FROM clock c LEFT JOIN (" + over_all(sql, select_of) +
           ") f ON true";
}

std::string get_chunk_sql(const PgSql& sql) {
    const auto select_of = [&](PartitionId slot) {
        return "SELECT r.id, c.bytes FROM " +
               batch_rows({{"attempt", "$2::int4[]"}, {"piece", "$3::int4[]"}, {"created_ms", "$4::int8[]"}}) +
               " JOIN " + sql.records(slot) +
               " r ON r.id = n.id AND r.attempt = n.attempt AND r.state = 2"
               " AND r.created_at = timestamptz 'epoch' + " +
               interval_of("n.created_ms") + " JOIN " + sql.table("chunks") +
               " c ON c.id = r.id AND c.owner = r.owner AND c.piece = n.piece";
    };
    return "SELECT c.number, f.* FROM " + sql.number() + " AS c(number) LEFT JOIN (" + over_all(sql, select_of) +
           ") f ON true";
}

std::string verify_sql(const PgSql& sql) {
    const auto select_of = [&](PartitionId slot) {
        return "SELECT " + slot_column(slot) + ", id, owner, attempt, state, reason, committed_owner = owner FROM " +
               sql.records(slot) + " WHERE id = ANY ($1::bytea[])";
    };
    return "SELECT c.number, f.* FROM " + sql.number() + " AS c(number) LEFT JOIN (" + over_all(sql, select_of) +
           ") f ON true";
}

}  // namespace oncegate::store
