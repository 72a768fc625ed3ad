#include "store/postgres/sql/fragments.hpp"

#include "store/postgres/client/binary.hpp"

namespace oncegate::store {
namespace {

/// `synchronous_commit` may be off for the role or the database, and a pooler hides from us which connection we are on.
/// So every changing statement asks for durability itself, for its own transaction; a stronger setting stays.
constexpr const char* durable =
    "set_config('synchronous_commit', CASE current_setting('synchronous_commit')"
    " WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true)";

/// A statement that waited for its locks must see what was committed meanwhile, which it does at this level alone.
constexpr const char* sees_what_was_committed =
    "current_setting('transaction_isolation') IN ('read committed', 'read uncommitted')";

/// The time `span` after `time`. A difference of times is one of days, which PostgreSQL adds by the calendar of the
/// session's time zone: a day with a change to summer time has 23 hours there.
std::string after(const std::string& time, const std::string& span) {
    return "((" + time + " AT TIME ZONE 'UTC' + (" + span + ")) AT TIME ZONE 'UTC')";
}

/// Whether less of its life was left than had passed when the record was settled.
std::string came_late(const std::string& row) {
    return "(" + row + ".completed_at - " + row + ".created_at >= " + row + ".expires_at - " + row + ".completed_at)";
}

}  // namespace

PgSql::PgSql(const SchemaOptions& naming, const PartitionSet& partitions)
    : schema_(pg_identifier(naming.schema)),
      now_("date_trunc('milliseconds', " + naming.clock_sql + ")"),
      partitions_(partitions) {}

std::string PgSql::table(const char* name) const { return std::string(schema_).append(".").append(name); }
std::string PgSql::records(PartitionId slot) const { return table("records_") + std::to_string(slot); }
std::string PgSql::responses(PartitionId slot) const { return table("responses_") + std::to_string(slot); }

std::vector<PartitionId> PgSql::live() const {
    std::vector<PartitionId> slots = {partitions_.current};
    slots.insert(slots.end(), partitions_.older.begin(), partitions_.older.end());
    return slots;
}

std::vector<PartitionId> PgSql::all() const {
    std::vector<PartitionId> slots;
    for (PartitionId slot = 0; slot < static_cast<PartitionId>(partitions_.slots); ++slot) slots.push_back(slot);
    return slots;
}

std::string PgSql::number() const { return "(SELECT max(number) FROM " + table("generations") + ")"; }

std::string PgSql::lock(const char* strength, const char* row) const {
    if (!partitions_.rotates()) return {};
    return std::string(" FOR ").append(strength).append(" OF ").append(row);
}

std::string PgSql::reading_clock() const {
    return "WITH clock AS MATERIALIZED (SELECT " + now_ + " AS now, " + number() + " AS number)";
}

std::string PgSql::changing_clock() const {
    return "WITH clock AS MATERIALIZED (SELECT " + now_ + " AS now, " + durable + ")";
}

std::string PgSql::gated_clock(const std::string& number_parameter) const {
    // The row that is asked for does not exist: what counts is the share lock on the table that FOR KEY SHARE takes and
    // holds until the commit. Turning takes the table alone. The statement's snapshot is younger than its locks, so a
    // claim that waited for a turn sees it, and one that did not is waited for.
    const auto open = partitions_.rotates() ? number() + " = " + number_parameter + " AND " + sees_what_was_committed +
                                                  " AND NOT EXISTS (SELECT FROM " + table("generations") +
                                                  " WHERE number < 0 FOR KEY SHARE)"
                                            : number_parameter + "::int8 IS NOT NULL";
    return "WITH clock AS MATERIALIZED (SELECT " + now_ + " AS now, " + durable + ", " + open + " AS open)";
}

std::string expiry_of(const std::string& row) {
    const auto a_life_after = [&](const char* time) {
        return after(row + time, row + ".expires_at - " + row + ".created_at");
    };
    return "(CASE WHEN " + row + ".state IN (0, 1) THEN GREATEST(" + row + ".expires_at, " +
           a_life_after(".lease_until") + ") WHEN " + came_late(row) + " THEN " + a_life_after(".completed_at") +
           " ELSE " + row + ".expires_at END)";
}

std::string purge_at(const std::string& row) {
    return after(expiry_of(row), row + ".remembered_until - " + row + ".expires_at");
}

std::string is_expired(const std::string& row, const std::string& now) {
    const auto life = row + ".expires_at - " + row + ".created_at <= " + now + " - " + row;
    return "(" + row + ".expires_at <= " + now + " AND (" + row + ".state NOT IN (0, 1) OR " + life +
           ".lease_until) AND (" + row + ".completed_at IS NULL OR NOT " + came_late(row) + " OR " + life +
           ".completed_at))";
}

std::string is_running(const std::string& row, const std::string& now) {
    return "(" + row + ".state = 0 AND " + row + ".lease_until > " + now + ")";
}

std::string takes(const std::string& row, const std::string& expired, const std::string& rules,
                  const std::string& fingerprint, const std::string& now) {
    return "(NOT " + is_running(row, now) + " AND (" +  //
           "(" + expired + " AND (" + rules + " & 1 = 0 OR " + purge_at(row) + " <= " + now + ")) OR (NOT " + expired +
           " AND " + row + ".state IN (0, 1) AND " + rules +  //
           " & 2 <> 0 AND " + row + ".fingerprint = " + fingerprint + ")))";
}

std::string batch_rows(std::initializer_list<std::pair<const char*, const char*>> columns) {
    std::string text = "(SELECT i.id, i.place::int4 AS place";
    for (const auto& [name, array] : columns)
        text.append(", (").append(array).append(")[i.place::int4] AS ").append(name);
    return text.append(" FROM unnest($1::bytea[]) WITH ORDINALITY AS i(id, place)) AS n");
}

std::string record_columns() {
    return "created_at, lease_until, expires_at, remembered_until, due_at, completed_at, body_bytes, attempt, chunks,"
           " state, id, owner, fingerprint, route, reason, trace_id";
}

std::string record_of_life(const PgSql& sql, const std::string& row, const std::string& now,
                           const std::string& or_else) {
    std::string text;
    for (const auto slot : sql.all()) {
        text.append(text.empty() ? "(" : " UNION ALL ");
        text.append("SELECT r.route, r.attempt, ")
            .append(expiry_of("r"))
            .append(" AS expires, r.expires_at - r.created_at AS life");
        text.append(" FROM ").append(sql.records(slot)).append(" r WHERE r.id = ").append(row).append(".id");
        text.append(" AND r.created_at = ").append(row).append(".created_at AND (");
        text.append(expiry_of("r")).append(" > ").append(now).append(" OR ").append(or_else).append(")");
    }
    return text.append(")");
}

std::string awaits_delivery(const PgSql& sql, const std::string& row) {
    if (!sql.partitions().rotates()) return "false";  // a distributed database keeps no requests
    return "(" + row + ".state IN (0, 1) AND (SELECT true FROM " + sql.table("requests") + " q WHERE q.id = " + row +
           ".id AND q.created_at = " + row + ".created_at AND " + kept_waiting + " LIMIT 1) IS NOT NULL)";
}

std::string has_owner(const PgSql& sql, const std::string& id, const std::string& now) {
    // One row at the most is looked for in each: EXISTS could be taken for a reason to read whole tables once.
    std::string text;
    for (const auto slot : sql.all()) {
        text.append(text.empty() ? "(" : " OR ").append("(SELECT true FROM ").append(sql.records(slot));
        text.append(" r WHERE r.id = ").append(id).append(" AND ").append(is_running("r", now));
        text.append(" LIMIT 1) IS NOT NULL");
    }
    return text.append(")");
}

std::string is_needed(const PgSql& sql, const std::string& piece, const std::string& now) {
    std::string text;
    for (const auto slot : sql.all()) {
        text.append(text.empty() ? "(" : " OR ").append("(SELECT true FROM ").append(sql.records(slot));
        text.append(" r WHERE r.id = ").append(piece).append(".id AND r.owner = ").append(piece);
        text.append(".owner AND r.state IN (0, 1, 2) AND ").append(expiry_of("r")).append(" > ").append(now);
        text.append(" LIMIT 1) IS NOT NULL");
    }
    return text.append(")");
}

std::string interval_of(const std::string& milliseconds) { return milliseconds + " * interval '1 millisecond'"; }

std::string waits_to_be_sent(const PgSql& sql, const std::string& row) {
    return "((SELECT true FROM " + sql.table("requests") + " q WHERE q.id = " + row + ".id AND q.created_at = " + row +
           ".created_at AND NOT q.given_up LIMIT 1) IS NOT NULL)";
}

}  // namespace oncegate::store
