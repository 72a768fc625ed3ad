#pragma once
// Pieces of SQL that several statements share (pure; for this folder alone): the rules of transitions said in
// SQL, and the clauses that keep generations and durability right.

#include <initializer_list>
#include <string>
#include <utility>
#include <vector>

#include "store/postgres/sql/partitions.hpp"

namespace oncegate::store {

class PgSql {
 public:
    PgSql(const SchemaOptions& naming, const PartitionSet& partitions);

    std::string records(PartitionId slot) const;
    std::string responses(PartitionId slot) const;
    std::string table(const char* name) const;
    /// Every slot that holds a generation, the current one first.
    std::vector<PartitionId> live() const;
    /// Every slot there is: what looks through all of them finds a record wherever it lies, whatever the generations
    /// have become since these texts were made.
    std::vector<PartitionId> all() const;
    const PartitionSet& partitions() const { return partitions_; }

    /// The store's time, cut to milliseconds, so that no comparison depends on digits that the program does not see.
    const std::string& now() const { return now_; }

    /// The first CTE, `clock`, with the time as `now`. `changing` also makes the transaction's commit durable. `gated`
    /// adds `open`: whether the generation in the parameter `number` (such as "$9") is still the current one, and keeps
    /// it so until the transaction ends.
    std::string reading_clock() const;
    std::string changing_clock() const;
    std::string gated_clock(const std::string& number) const;

    /// The greatest number of a generation.
    std::string number() const;

    /// The clause that locks the rows `row` which a CTE reads, after an ORDER BY of their ids: with it no two
    /// statements can wait for each other. Databases that spread one table over many machines do not lock several rows
    /// so (Citus), and those that do abort one of two that wait. Without the lock the change itself must ask its
    /// conditions again.
    std::string lock(const char* strength, const char* row) const;

    /// What a CTE that locks the rows `r` keeps of them to find them again, as `at`; and the condition by which a
    /// change does, for its rows `r` and those of the CTE, `h`. A locked row stays where it is.
    const char* place_of_row() const { return partitions_.rotates() ? "r.ctid AS at" : "r.id AS at"; }
    const char* is_that_row() const { return partitions_.rotates() ? "r.ctid = h.at" : "r.id = h.at"; }

 private:
    std::string schema_;
    std::string now_;
    PartitionSet partitions_;
};

/// When the row stops counting; transitions' expiry(), in SQL.
std::string expiry_of(const std::string& row);

/// Until when its bare key is remembered (transitions' purge_at()).
std::string purge_at(const std::string& row);

/// Whether it has stopped at `now`, said so that a change may ask it of its rows everywhere: a distributed database
/// lets it use immutable functions alone, such as the difference of two times, but not their sum with an interval.
std::string is_expired(const std::string& row, const std::string& now);

/// Whether the row has an owner at work.
std::string is_running(const std::string& row, const std::string& now);

/// Whether a claim takes the row that is there; the rules of transitions' decide_claim(), in SQL. `expired`: whether it
/// is.
std::string takes(const std::string& row, const std::string& expired, const std::string& rules,
                  const std::string& fingerprint, const std::string& now);

/// The rows of a batch as `n`: the ids in $1, their places in the batch as `place`, and each further column taken from
/// its array by that place. Unnesting many arrays at once would copy each of them into a store of its own, which costs
/// more than walking to an element does.
std::string batch_rows(std::initializer_list<std::pair<const char*, const char*>> columns);

/// Returns the columns of a record table in order, except committed_owner, which only completed records need.
std::string record_columns();

/// The record of the life that `row` (id, created_at) belongs to, whichever slot it lies in, when it still counts at
/// `now`: its route and attempt, when it expires, and how long it was to live. What is kept beside records lives by
/// this. `or_else`: when it counts all the same.
std::string record_of_life(const PgSql& sql, const std::string& row, const std::string& now,
                           const std::string& or_else = "false");

/// Whether the kept request `q` is one that its sender was promised to be delivered, and still waits for that.
inline constexpr const char* kept_waiting = "q.acknowledged AND NOT q.given_up";

/// Whether such a request is kept for the open record `row`, which then does not expire.
std::string awaits_delivery(const PgSql& sql, const std::string& row);

/// Whether the record whose id is `id` has an owner at work.
std::string has_owner(const PgSql& sql, const std::string& id, const std::string& now);

/// Whether the row `piece` of a response belongs to a record that still counts at `now`, completed with it or about to
/// be.
std::string is_needed(const PgSql& sql, const std::string& piece, const std::string& now);

/// `milliseconds` as an interval.
std::string interval_of(const std::string& milliseconds);

/// Whether a request is kept for the open record `row` that the proxy still means to send: it is nobody's unknown
/// outcome. For statements that ask it of few rows.
std::string waits_to_be_sent(const PgSql& sql, const std::string& row);

std::string claim_sql(const PgSql& sql, WithRequest with_request);
std::string take_sql(const PgSql& sql, PartitionId slot, WithRequest with_request);
std::string complete_sql(const PgSql& sql, PartitionId slot, WithRequest with_request);
std::string release_sql(const PgSql& sql, PartitionId slot, WithRequest with_request);
std::string mark_unknown_sql(const PgSql& sql, PartitionId slot);
std::string renew_sql(const PgSql& sql, PartitionId slot);
std::string put_chunk_sql(const PgSql& sql, PartitionId slot);
std::string delete_record_sql(const PgSql& sql);
std::string lookup_sql(const PgSql& sql);
std::string get_chunk_sql(const PgSql& sql);
std::string verify_sql(const PgSql& sql);
std::string drop_old_chunks_sql(const PgSql& sql);
std::string move_live_rows_sql(const PgSql& sql, PartitionId slot);
std::string sample_sql(const PgSql& sql, PartitionId slot);
std::string count_open_sql(const PgSql& sql, PartitionId slot);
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
std::string pages_sql(const PgSql& sql, PartitionId slot);
std::string list_by_id_sql(const PgSql& sql, PartitionId slot);
std::string list_by_place_sql(const PgSql& sql, PartitionId slot);

}  // namespace oncegate::store
