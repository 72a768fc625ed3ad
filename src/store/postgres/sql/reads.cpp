// The SQL that reads records and chunks.

#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {
namespace {

/// Returns the UNION ALL of `make_select(partition)` over the partitions in use.
template <class MakeSelect>
std::string union_partitions(const PgSql& sql, const MakeSelect& make_select) {
    std::string text;
    for (const auto partition : sql.live())
        text.append(text.empty() ? "" : " UNION ALL ").append(make_select(partition));
    return text;
}

std::string partition_column(PartitionId partition) { return std::to_string(partition) + "::int2 AS slot"; }

}  // namespace

std::string lookup_sql(const PgSql& sql) {
    const auto make_select = [&](PartitionId partition) {
        return "SELECT " + partition_column(partition) +
               ", r.id, r.route, r.state, r.attempt, r.owner, r.fingerprint, r.created_at, r.lease_until, r.expires_at,"
               " r.remembered_until, r.completed_at, r.reason, r.committed_owner = r.owner, r.trace_id, " +
               awaits_delivery(sql, "r") + " AS awaits_delivery, r.chunks, r.body_bytes, p.head, p.body FROM " +
               sql.records(partition) + " r LEFT JOIN " + sql.responses(partition) +
               " p ON r.state = 2 AND p.owner = r.owner AND p.id = r.id WHERE r.id = ANY ($1::bytea[])";
    };
    return sql.read_clock() + " SELECT c.number, c.now, f.* FROM clock c LEFT JOIN (" +
           union_partitions(sql, make_select) + ") f ON true";
}

std::string get_chunk_sql(const PgSql& sql) {
    const auto make_select = [&](PartitionId partition) {
        return "SELECT r.id, c.bytes FROM " +
               batch_rows({{"attempt", "$2::int4[]"}, {"piece", "$3::int4[]"}, {"created_ms", "$4::int8[]"}}) +
               " JOIN " + sql.records(partition) +
               " r ON r.id = n.id AND r.attempt = n.attempt AND r.state = 2"
               " AND r.created_at = timestamptz 'epoch' + " +
               interval_from_ms("n.created_ms") + " JOIN " + sql.table("chunks") +
               " c ON c.id = r.id AND c.owner = r.owner AND c.piece = n.piece";
    };
    return "SELECT c.number, f.* FROM " + sql.number() + " AS c(number) LEFT JOIN (" +
           union_partitions(sql, make_select) + ") f ON true";
}

std::string verify_sql(const PgSql& sql) {
    const auto make_select = [&](PartitionId partition) {
        return "SELECT " + partition_column(partition) +
               ", id, owner, attempt, state, reason, committed_owner = owner FROM " + sql.records(partition) +
               " WHERE id = ANY ($1::bytea[])";
    };
    return "SELECT c.number, f.* FROM " + sql.number() + " AS c(number) LEFT JOIN (" +
           union_partitions(sql, make_select) + ") f ON true";
}

}  // namespace oncegate::store
