#include "store/sqlite/statements.hpp"

#include <string>
#include <string_view>
#include <utility>

#include "core/record/record.hpp"
#include "store/sqlite/rows.hpp"

namespace oncegate::store {
namespace {

std::string find_sql() { return "SELECT " + std::string(row_columns) + " FROM records WHERE id = ?1"; }

std::string due_sql() {
    return "SELECT " + std::string(row_columns) +
           ", (SELECT length(body) FROM request_contents WHERE request_contents.id = records.id)"
           " FROM records WHERE due_at <= ?1 AND NOT (state IN (0, 1) AND lease_until + (expires_at - created_at) > ?1)"
           " AND NOT coalesce(completed_at - created_at >= expires_at - completed_at AND completed_at + expires_at -"
           " created_at > ?1, 0) AND NOT awaits_delivery ORDER BY due_at LIMIT ?2";
}

constexpr std::string_view response_sql = "SELECT head, body FROM records WHERE rowid = ?1";

constexpr std::string_view insert_request_sql =
    "INSERT OR REPLACE INTO requests (id, created_at, due_at, entity, sequence, acknowledged)"
    " VALUES (?1, ?2, ?3, ?4, ?5, ?6)";

/// Like insert_request_sql, but an existing request keeps its delivery status.
constexpr std::string_view upsert_request_sql =
    "INSERT INTO requests (id, created_at, due_at, entity, sequence, acknowledged) VALUES (?1, ?2, ?3, ?4, ?5, ?6)"
    " ON CONFLICT (id) DO UPDATE SET entity = ?4, sequence = ?5, acknowledged = ?6";

constexpr std::string_view insert_contents_sql =
    "INSERT OR REPLACE INTO request_contents (id, head, body) VALUES (?1, ?2, ?3)";

/// This query need not check the record's state, because triggers delete the request once the outcome is known.
constexpr std::string_view find_pending_request_sql =
    "SELECT 1 FROM requests WHERE id = ?1 AND created_at = ?2 AND given_up = 0";

constexpr std::string_view insert_sql =
    "INSERT INTO records (route, state, attempt, owner, fingerprint, created_at, lease_until, expires_at,"
    " remembered_until, due_at, trace_id, id, summary)"
    " VALUES (?1, 0, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)";

constexpr std::string_view replace_sql =
    "UPDATE records SET route = ?1, state = 0, attempt = ?2, owner = ?3, fingerprint = ?4, created_at = ?5,"
    " lease_until = ?6, expires_at = ?7, remembered_until = ?8, due_at = ?9, trace_id = ?10, summary = ?12,"
    " completed_at = NULL, reason = '', upstream_committed = 0, chunks = 0, body_bytes = 0, head = NULL, body = NULL"
    " WHERE rowid = ?11";

constexpr std::string_view complete_sql =
    "UPDATE records SET state = ?2, completed_at = ?3, reason = ?4, chunks = ?5, body_bytes = ?6, head = ?7, body = ?8,"
    " upstream_committed = ?9 WHERE rowid = ?1";

constexpr std::string_view mark_unknown_sql =
    "UPDATE records SET state = 1, reason = ?2, lease_until = ?3, owner = ?4, attempt = ?5 WHERE rowid = ?1";

constexpr std::string_view renew_sql = "UPDATE records SET lease_until = ?2 WHERE rowid = ?1";

constexpr std::string_view remove_sql = "DELETE FROM records WHERE rowid = ?1";

constexpr std::string_view remove_chunks_sql = "DELETE FROM chunks WHERE id = ?1";

constexpr std::string_view remove_some_chunks_sql =
    "DELETE FROM chunks WHERE rowid IN (SELECT rowid FROM chunks WHERE id = ?1 LIMIT ?2)";

constexpr std::string_view remove_other_chunks_sql = "DELETE FROM chunks WHERE id = ?1 AND owner <> ?2";

constexpr std::string_view put_chunk_sql =
    "INSERT OR REPLACE INTO chunks (id, owner, piece, bytes) VALUES (?1, ?2, ?3, ?4)";

constexpr std::string_view get_chunk_sql =
    "SELECT c.bytes FROM records r JOIN chunks c ON c.id = r.id AND c.owner = r.owner"
    " WHERE r.id = ?1 AND r.attempt = ?2 AND r.created_at = ?4 AND r.state = 2 AND c.piece = ?3";

constexpr std::string_view make_tombstone_sql =
    "UPDATE records SET state = 4, due_at = ?2, remembered_until = ?2, completed_at = NULL, reason = '', chunks = 0,"
    " body_bytes = 0, upstream_committed = 0, summary = x'', head = NULL, body = NULL WHERE rowid = ?1";

/// Records an invalidation. Repeated invalidations of one ID always get increasing timestamps.
constexpr std::string_view add_invalidation_sql =
    "INSERT INTO withdrawn (id, at, reason) VALUES (?1, ?2, ?3)"
    " ON CONFLICT (id) DO UPDATE SET at = max(excluded.at, at + 1), reason = excluded.reason";

constexpr std::string_view invalidations_sql =
    "SELECT s.version, w.id, w.at FROM (SELECT max(version) AS version FROM schema_migrations) s"
    " LEFT JOIN withdrawn w ON w.at > ?1 LIMIT ?2";

constexpr std::string_view purge_invalidations_sql = "DELETE FROM withdrawn WHERE at <= ?1";

static_assert(static_cast<int>(core::State::in_flight) == 0 && static_cast<int>(core::State::unknown) == 1 &&
                  static_cast<int>(core::State::completed) == 2 && static_cast<int>(core::State::not_replayable) == 3 &&
                  static_cast<int>(core::State::tombstone) == 4,
              "the numeric state values are stored in the database");

}  // namespace

StoreResult<SqliteStatements> SqliteStatements::prepare(SqliteConnection& connection) {
    SqliteStatements statements;
    const auto prepared = connection.prepare_all({
        {&statements.find, find_sql()},
        {&statements.due, due_sql()},
        {&statements.response, response_sql},
        {&statements.insert, insert_sql},
        {&statements.replace, replace_sql},
        {&statements.insert_request, insert_request_sql},
        {&statements.upsert_request, upsert_request_sql},
        {&statements.insert_contents, insert_contents_sql},
        {&statements.find_pending_request, find_pending_request_sql},
        {&statements.complete, complete_sql},
        {&statements.mark_unknown, mark_unknown_sql},
        {&statements.renew, renew_sql},
        {&statements.remove, remove_sql},
        {&statements.remove_chunks, remove_chunks_sql},
        {&statements.remove_some_chunks, remove_some_chunks_sql},
        {&statements.remove_other_chunks, remove_other_chunks_sql},
        {&statements.put_chunk, put_chunk_sql},
        {&statements.get_chunk, get_chunk_sql},
        {&statements.make_tombstone, make_tombstone_sql},
        {&statements.add_invalidation, add_invalidation_sql},
        {&statements.invalidations, invalidations_sql},
        {&statements.purge_invalidations, purge_invalidations_sql},
    });
    if (!prepared) return prepared.error();
    return statements;
}

}  // namespace oncegate::store
