#include "store/postgres/sql/fragments.hpp"

#include "store/postgres/client/binary.hpp"

namespace oncegate::store {
namespace {

/// Enables `synchronous_commit` for the current transaction, unless it has a stronger setting. Every write includes
/// this, because the setting may be off for the role or database and session settings are unreliable behind a pooler.
constexpr const char* force_durable_commit =
    "set_config('synchronous_commit', CASE current_setting('synchronous_commit')"
    " WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true)";

/// A condition that is true if the transaction runs at READ COMMITTED (PostgreSQL treats READ UNCOMMITTED the same).
/// Only at that level does a statement see changes that were committed while it waited for its locks.
constexpr const char* is_read_committed =
    "current_setting('transaction_isolation') IN ('read committed', 'read uncommitted')";

/// Returns an expression for `time` plus `span`, computed in UTC. Timestamp differences contain days, and in the
/// session's time zone a day can have 23 or 25 hours because of daylight saving time.
std::string add_interval(const std::string& time, const std::string& span) {
    return "((" + time + " AT TIME ZONE 'UTC' + (" + span + ")) AT TIME ZONE 'UTC')";
}

/// Returns a condition that is true if the record was completed in the second half of its TTL.
std::string is_completed_late(const std::string& row) {
    return "(" + row + ".completed_at - " + row + ".created_at >= " + row + ".expires_at - " + row + ".completed_at)";
}

}  // namespace

PgSql::PgSql(const SchemaOptions& schema_options, const PartitionSet& partitions)
    : schema_(pg_identifier(schema_options.schema)),
      now_("date_trunc('milliseconds', " + schema_options.clock_sql + ")"),
      partitions_(partitions) {}

std::string PgSql::table(const char* name) const { return std::string(schema_).append(".").append(name); }
std::string PgSql::records(PartitionId partition) const { return table("records_") + std::to_string(partition); }
std::string PgSql::responses(PartitionId partition) const { return table("responses_") + std::to_string(partition); }

std::vector<PartitionId> PgSql::live() const {
    std::vector<PartitionId> ids = {partitions_.current};
    ids.insert(ids.end(), partitions_.older.begin(), partitions_.older.end());
    return ids;
}

std::vector<PartitionId> PgSql::all() const {
    std::vector<PartitionId> ids;
    for (PartitionId id = 0; id < static_cast<PartitionId>(partitions_.count); ++id) ids.push_back(id);
    return ids;
}

std::string PgSql::number() const { return "(SELECT max(number) FROM " + table("generations") + ")"; }

std::string PgSql::lock(const char* strength, const char* row) const {
    if (!partitions_.rotates()) return {};
    return std::string(" FOR ").append(strength).append(" OF ").append(row);
}

std::string PgSql::read_clock() const {
    return "WITH clock AS MATERIALIZED (SELECT " + now_ + " AS now, " + number() + " AS number)";
}

std::string PgSql::write_clock() const {
    return "WITH clock AS MATERIALIZED (SELECT " + now_ + " AS now, " + force_durable_commit + ")";
}

std::string PgSql::rotation_guard_clock(const std::string& number_parameter) const {
    // The FOR KEY SHARE subquery matches no rows. Its purpose is the shared table lock, which is held until commit and
    // conflicts with the exclusive lock of a rotation. The statement takes its snapshot after its locks, so either it
    // sees the rotation or the rotation waits for it.
    const auto is_current = partitions_.rotates() ? number() + " = " + number_parameter + " AND " + is_read_committed +
                                                        " AND NOT EXISTS (SELECT FROM " + table("generations") +
                                                        " WHERE number < 0 FOR KEY SHARE)"
                                                  : number_parameter + "::int8 IS NOT NULL";
    return "WITH clock AS MATERIALIZED (SELECT " + now_ + " AS now, " + force_durable_commit + ", " + is_current +
           " AS is_current)";
}

std::string expiry_time(const std::string& row) {
    const auto ttl_after = [&](const char* time) {
        return add_interval(row + time, row + ".expires_at - " + row + ".created_at");
    };
    return "(CASE WHEN " + row + ".state IN (0, 1) THEN GREATEST(" + row + ".expires_at, " + ttl_after(".lease_until") +
           ") WHEN " + is_completed_late(row) + " THEN " + ttl_after(".completed_at") + " ELSE " + row +
           ".expires_at END)";
}

std::string purge_at(const std::string& row) {
    return add_interval(expiry_time(row), row + ".remembered_until - " + row + ".expires_at");
}

std::string is_expired(const std::string& row, const std::string& now) {
    const auto ttl_elapsed_since = row + ".expires_at - " + row + ".created_at <= " + now + " - " + row;
    return "(" + row + ".expires_at <= " + now + " AND (" + row + ".state NOT IN (0, 1) OR " + ttl_elapsed_since +
           ".lease_until) AND (" + row + ".completed_at IS NULL OR NOT " + is_completed_late(row) + " OR " +
           ttl_elapsed_since + ".completed_at))";
}

std::string is_running(const std::string& row, const std::string& now) {
    return "(" + row + ".state = 0 AND " + row + ".lease_until > " + now + ")";
}

std::string is_claimable(const std::string& row, const std::string& expired, const std::string& rules,
                         const std::string& fingerprint, const std::string& now) {
    return "(NOT " + is_running(row, now) + " AND (" +  //
           "(" + expired + " AND (" + rules + " & 1 = 0 OR " + purge_at(row) + " <= " + now + ")) OR (NOT " + expired +
           " AND " + row + ".state IN (0, 1) AND " + rules +  //
           " & 2 <> 0 AND " + row + ".fingerprint = " + fingerprint + ")))";
}

std::string batch_rows(std::initializer_list<std::pair<const char*, const char*>> columns) {
    std::string text = "(SELECT i.id, i.ordinal::int4 AS ordinal";
    for (const auto& [name, array] : columns)
        text.append(", (").append(array).append(")[i.ordinal::int4] AS ").append(name);
    return text.append(" FROM unnest($1::bytea[]) WITH ORDINALITY AS i(id, ordinal)) AS n");
}

std::string record_columns() {
    return "created_at, lease_until, expires_at, remembered_until, due_at, completed_at, body_bytes, attempt, chunks,"
           " state, id, owner, fingerprint, route, reason, trace_id";
}

std::string parent_record(const PgSql& sql, const std::string& row, const std::string& now,
                          const std::string& or_else) {
    std::string text;
    for (const auto partition : sql.all()) {
        text.append(text.empty() ? "(" : " UNION ALL ");
        text.append("SELECT r.route, r.attempt, ")
            .append(expiry_time("r"))
            .append(" AS expires, r.expires_at - r.created_at AS ttl");
        text.append(" FROM ").append(sql.records(partition)).append(" r WHERE r.id = ").append(row).append(".id");
        text.append(" AND r.created_at = ").append(row).append(".created_at AND (");
        text.append(expiry_time("r")).append(" > ").append(now).append(" OR ").append(or_else).append(")");
    }
    return text.append(")");
}

std::string awaits_delivery(const PgSql& sql, const std::string& row) {
    if (!sql.partitions().rotates()) return "false";  // Distributed databases do not support stored requests.
    return "(" + row + ".state IN (0, 1) AND (SELECT true FROM " + sql.table("requests") + " q WHERE q.id = " + row +
           ".id AND q.created_at = " + row + ".created_at AND " + acknowledged_and_pending + " LIMIT 1) IS NOT NULL)";
}

std::string has_valid_lease(const PgSql& sql, const std::string& id, const std::string& now) {
    // LIMIT 1 is used instead of EXISTS, which the planner could turn into a full table scan.
    std::string text;
    for (const auto partition : sql.all()) {
        text.append(text.empty() ? "(" : " OR ").append("(SELECT true FROM ").append(sql.records(partition));
        text.append(" r WHERE r.id = ").append(id).append(" AND ").append(is_running("r", now));
        text.append(" LIMIT 1) IS NOT NULL");
    }
    return text.append(")");
}

std::string is_chunk_needed(const PgSql& sql, const std::string& chunk, const std::string& now) {
    std::string text;
    for (const auto partition : sql.all()) {
        text.append(text.empty() ? "(" : " OR ").append("(SELECT true FROM ").append(sql.records(partition));
        text.append(" r WHERE r.id = ").append(chunk).append(".id AND r.owner = ").append(chunk);
        text.append(".owner AND r.state IN (0, 1, 2) AND ").append(expiry_time("r")).append(" > ").append(now);
        text.append(" LIMIT 1) IS NOT NULL");
    }
    return text.append(")");
}

std::string interval_from_ms(const std::string& milliseconds) { return milliseconds + " * interval '1 millisecond'"; }

std::string has_pending_request(const PgSql& sql, const std::string& row) {
    return "((SELECT true FROM " + sql.table("requests") + " q WHERE q.id = " + row + ".id AND q.created_at = " + row +
           ".created_at AND NOT q.given_up LIMIT 1) IS NOT NULL)";
}

}  // namespace oncegate::store
