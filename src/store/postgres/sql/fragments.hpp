#pragma once
// Builders for the SQL fragments that several statements share, for use only within this folder. They express the rules
// of store/transitions in SQL and enforce durability and the partition invariants. Parameters such as `row` and `now`
// are SQL aliases or expressions.

#include <initializer_list>
#include <string>
#include <utility>
#include <vector>

#include "store/postgres/sql/partitions.hpp"

namespace oncegate::store {

class PgSql {
 public:
    PgSql(const SchemaOptions& schema_options, const PartitionSet& partitions);

    std::string records(PartitionId partition) const;
    std::string responses(PartitionId partition) const;
    std::string table(const char* name) const;
    /// Returns the partitions in use, starting with the current one.
    std::vector<PartitionId> live() const;
    /// Returns all partitions, including unused ones. A statement that searches all of them still finds every record
    /// after an unused partition becomes the current one.
    std::vector<PartitionId> all() const;
    const PartitionSet& partitions() const { return partitions_; }

    /// Returns an expression for the store's time. It is truncated to milliseconds so that comparisons in SQL and C++
    /// agree.
    const std::string& now() const { return now_; }

    /// Returns the opening CTE `clock`, which provides the store's time as `now`.
    std::string read_clock() const;
    /// Returns the opening CTE `clock` for a statement that writes. It provides the store's time as `now` and enables
    /// `synchronous_commit` for the transaction, so that the commit is durable.
    std::string write_clock() const;
    /// Like write_clock(), but also prevents a rotation (a change of the current partition) until the transaction ends.
    /// `number` is a placeholder, such as "$9", for the partition sequence number that the caller expects. The
    /// additional column `is_current` is false if a rotation has already changed that number.
    std::string rotation_guard_clock(const std::string& number) const;

    /// Returns a subquery for the sequence number of the current partition.
    std::string number() const;

    /// Returns the row-locking clause " FOR <strength> OF <row>", where `row` is a table alias. Append it after ORDER
    /// BY id, so that concurrent statements lock rows in the same order and cannot deadlock.
    ///
    /// Returns an empty string for the single-partition schema of distributed databases, because Citus rejects
    /// multi-row locks. The selected rows can then change concurrently, so an UPDATE or DELETE of those rows must
    /// repeat the conditions in its own WHERE clause.
    std::string lock(const char* strength, const char* row) const;

    /// These fragments let a statement select rows in a CTE (alias `h`) and then modify them in the table (alias `r`).
    /// Put row_locator() in the CTE's select list and matches_locator() in the WHERE clause of the UPDATE or DELETE.
    /// Locked rows cannot move, so they are matched by physical address (ctid). The single-partition schema does not
    /// lock rows first and matches them by ID.
    const char* row_locator() const { return partitions_.rotates() ? "r.ctid AS locator" : "r.id AS locator"; }
    const char* matches_locator() const { return partitions_.rotates() ? "r.ctid = h.locator" : "r.id = h.locator"; }

 private:
    std::string schema_;
    std::string now_;
    PartitionSet partitions_;
};

/// Returns an expression for the row's expiry time. It mirrors expiry() in store/transitions.
std::string expiry_time(const std::string& row);

/// Returns an expression for the end of the row's tombstone period. It mirrors purge_at() in store/transitions.
std::string purge_at(const std::string& row);

/// Returns a condition that is true if the row has expired at `now`. Distributed databases allow only immutable
/// functions in writes, so it subtracts timestamps instead of adding intervals to them.
std::string is_expired(const std::string& row, const std::string& now);

/// Returns a condition that is true if the row is in flight under a valid lease.
std::string is_running(const std::string& row, const std::string& now);

/// Returns a condition that is true if a claim may replace the row. It mirrors decide_claim() in store/transitions.
/// `expired` is the row's expiry condition, and `rules` has the flags reject_tombstone (1) and take_over_unknown (2).
std::string is_claimable(const std::string& row, const std::string& expired, const std::string& rules,
                         const std::string& fingerprint, const std::string& now);

/// Returns a subquery `n` with one row per operation: `id` from $1, its position as `ordinal`, and each (name, array)
/// pair in `columns`. The arrays are subscripted because unnesting them would copy each into a tuplestore, which is
/// slower.
std::string batch_rows(std::initializer_list<std::pair<const char*, const char*>> columns);

/// Returns the columns of a record table in order, except committed_owner, which only completed records need.
std::string record_columns();

/// Returns a subquery over all partitions for the record that owns `row`, a stored request or checkpoint. It selects
/// the route, attempt, expiry time and TTL. It is empty if the record has expired at `now`, unless the condition
/// `or_else` is true.
std::string parent_record(const PgSql& sql, const std::string& row, const std::string& now,
                          const std::string& or_else = "false");

/// True if the stored request `q` was acknowledged to its sender and is not a dead letter.
inline constexpr const char* acknowledged_and_pending = "q.acknowledged AND NOT q.given_up";

/// Returns a condition that is true if the record `row` is unfinished and has an acknowledged request to deliver. Such
/// a record does not expire.
std::string awaits_delivery(const PgSql& sql, const std::string& row);

/// Returns a condition that is true if the record with this ID, in any partition, is in flight under a valid lease.
std::string has_valid_lease(const PgSql& sql, const std::string& id, const std::string& now);

/// Returns a condition that is true if `chunk` belongs to the current owner of an unexpired record that is completed or
/// may still be completed.
std::string is_chunk_needed(const PgSql& sql, const std::string& chunk, const std::string& now);

/// Returns an expression that converts `milliseconds` to an interval.
std::string interval_from_ms(const std::string& milliseconds);

/// Returns a condition that is true if the record `row` has a stored request that is not a dead letter. Such a record
/// is not counted as an unknown outcome. The condition runs a subquery per row, so apply it to few rows.
std::string has_pending_request(const PgSql& sql, const std::string& row);

std::string claim_sql(const PgSql& sql, WithRequest with_request);
std::string reclaim_sql(const PgSql& sql, PartitionId partition, WithRequest with_request);
std::string complete_sql(const PgSql& sql, PartitionId partition, WithRequest with_request);
std::string release_sql(const PgSql& sql, PartitionId partition, WithRequest with_request);
std::string mark_unknown_sql(const PgSql& sql, PartitionId partition);
std::string renew_sql(const PgSql& sql, PartitionId partition);
std::string put_chunk_sql(const PgSql& sql, PartitionId partition);
std::string delete_record_sql(const PgSql& sql);
std::string lookup_sql(const PgSql& sql);
std::string get_chunk_sql(const PgSql& sql);
std::string verify_sql(const PgSql& sql);
std::string drop_old_chunks_sql(const PgSql& sql);
std::string move_live_rows_sql(const PgSql& sql, PartitionId partition);
std::string sample_sql(const PgSql& sql, PartitionId partition);
std::string count_open_sql(const PgSql& sql, PartitionId partition);
std::string reap_sql(const PgSql& sql);
std::string reap_chunks_sql(const PgSql& sql);
std::string become_leader_sql(const PgSql& sql);

std::string dequeue_due_sql(const PgSql& sql);
std::string find_scan_bound_sql(const PgSql& sql);
std::string reschedule_sql(const PgSql& sql);
std::string drop_request_sql(const PgSql& sql);
std::string find_request_sql(const PgSql& sql);
std::string list_dead_letters_sql(const PgSql& sql);
std::string get_entity_lock_sql(const PgSql& sql);
std::string is_running_sql(const PgSql& sql);
std::string lock_entity_sql(const PgSql& sql);
std::string advance_sequence_sql(const PgSql& sql);
std::string put_checkpoint_sql(const PgSql& sql);
std::string get_checkpoint_sql(const PgSql& sql);
std::string pages_sql(const PgSql& sql, PartitionId partition);
std::string list_by_id_sql(const PgSql& sql, PartitionId partition);
std::string list_by_ctid_sql(const PgSql& sql, PartitionId partition);

}  // namespace oncegate::store
