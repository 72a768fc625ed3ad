#pragma once
// Pieces of SQL that several statements share (pure; for pg_statements*.cpp alone): the rules of record_rules said in
// SQL, and the clauses that keep generations and durability right.

#include <initializer_list>
#include <string>
#include <utility>

#include "store/postgres/sql/partitions.hpp"
#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {

class PgSql {
 public:
    PgSql(const PgNaming& naming, const PgGenerations& generations);

    std::string records(PgSlot slot) const;
    std::string responses(PgSlot slot) const;
    std::string table(const char* name) const;
    /// Every slot that holds a generation, the current one first.
    std::vector<PgSlot> live() const;
    /// Every slot there is: what looks through all of them finds a record wherever it lies, whatever the generations
    /// have become since these texts were made.
    std::vector<PgSlot> all() const;
    const PgGenerations& generations() const { return generations_; }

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
    const char* place_of_row() const { return generations_.turns() ? "r.ctid AS at" : "r.id AS at"; }
    const char* is_that_row() const { return generations_.turns() ? "r.ctid = h.at" : "r.id = h.at"; }

 private:
    std::string schema_;
    std::string now_;
    PgGenerations generations_;
};

/// When the row stops counting; record_rules' expiry(), in SQL.
std::string expiry_of(const std::string& row);

/// Until when its bare key is remembered (record_rules' forgotten_at()).
std::string forgotten_at(const std::string& row);

/// Whether it has stopped at `now`, said so that a change may ask it of its rows everywhere: a distributed database
/// lets it use immutable functions alone, such as the difference of two times, but not their sum with an interval.
std::string is_expired(const std::string& row, const std::string& now);

/// Whether the row has an owner at work.
std::string is_running(const std::string& row, const std::string& now);

/// Whether a claim takes the row that is there; the rules of record_rules' grant(), in SQL. `expired`: whether it is.
std::string takes(const std::string& row, const std::string& expired, const std::string& rules,
                  const std::string& fingerprint, const std::string& now);

/// The rows of a batch as `n`: the ids in $1, their places in the batch as `place`, and each further column taken from
/// its array by that place. Unnesting many arrays at once would copy each of them into a store of its own, which costs
/// more than walking to an element does.
std::string batch_rows(std::initializer_list<std::pair<const char*, const char*>> columns);

/// The columns of a table of records, in its order, with `prefix` before each. The list omits committed_owner, which
/// only completed records need.
std::string record_columns(const std::string& prefix = {});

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

std::string claim_sql(const PgSql& sql, Beside beside);
std::string take_sql(const PgSql& sql, PgSlot slot, Beside beside);
std::string complete_sql(const PgSql& sql, PgSlot slot, Beside beside);
std::string release_sql(const PgSql& sql, PgSlot slot, Beside beside);
std::string mark_unknown_sql(const PgSql& sql, PgSlot slot);
std::string renew_sql(const PgSql& sql, PgSlot slot);
std::string put_chunk_sql(const PgSql& sql, PgSlot slot);
std::string withdraw_sql(const PgSql& sql);
std::string lookup_sql(const PgSql& sql);
std::string get_chunk_sql(const PgSql& sql);
std::string verify_sql(const PgSql& sql);
std::string drop_old_pieces_sql(const PgSql& sql);
std::string carry_sql(const PgSql& sql, PgSlot slot);
std::string survey_sql(const PgSql& sql, PgSlot slot);
std::string count_open_sql(const PgSql& sql, PgSlot slot);
std::string reap_sql(const PgSql& sql);
std::string reap_pieces_sql(const PgSql& sql);
std::string become_keeper_sql(const PgSql& sql);

std::string take_due_sql(const PgSql& sql);
std::string look_ahead_sql(const PgSql& sql);
std::string postpone_sql(const PgSql& sql);
std::string drop_request_sql(const PgSql& sql);
std::string find_request_sql(const PgSql& sql);
std::string list_given_up_sql(const PgSql& sql);
std::string turn_of_sql(const PgSql& sql);
std::string is_running_sql(const PgSql& sql);
std::string take_turn_sql(const PgSql& sql);
std::string note_delivered_sql(const PgSql& sql);
std::string put_checkpoint_sql(const PgSql& sql);
std::string get_checkpoint_sql(const PgSql& sql);
std::string pages_sql(const PgSql& sql, PgSlot slot);
std::string list_by_id_sql(const PgSql& sql, PgSlot slot);
std::string list_by_place_sql(const PgSql& sql, PgSlot slot);

}  // namespace oncegate::store
