#pragma once
// The SQL of the data path (pure; sql/parameters fills in the parameters). Every statement can be a transaction of its
// own, works on many records at once, and locks rows in the order of their ids, so that two instances cannot deadlock.
// No session state is used: any pooler will do.

#include <cstdint>
#include <map>
#include <string>

#include "store/postgres/sql/partitions.hpp"

namespace oncegate::store {

/// The statements that work on the records of one slot.
struct PartitionStatements {
    std::string take;  ///< claims of records that are there: taken over, or expired; columns: claim_column
    std::string take_with_request;
    std::string complete;
    std::string complete_with_request;
    std::string release;
    std::string release_with_request;
    std::string mark_unknown;
    std::string renew;
    std::string put_chunk;
    std::string sample;          ///< a sample of the slot; one row: sample_column
    std::string count_open;      ///< one step of a count; one row: open_column
    std::string move_live_rows;  ///< one step through an older slot; one row: move_column
    std::string pages;           ///< how many the slot's records take
    std::string list_by_place;   ///< columns: record_column, and the row's place as text
    std::string list_by_id;      ///< likewise; the place is empty
};

/// One for each command, or for each of its steps (postgres/commands).
struct PgCommandStatements {
    std::string dequeue_due;      ///< columns: due_column
    std::string find_scan_bound;  ///< a time, or no row
    std::string reschedule;
    std::string drop_request;
    std::string find_request;       ///< columns: request_column
    std::string list_dead_letters;  ///< columns: request_column
    std::string get_entity_lock;    ///< sequence, holder
    std::string is_running;         ///< whether
    std::string lock_entity;
    std::string advance_sequence;
    std::string put_checkpoint;
    std::string get_checkpoint;  ///< name, state
};

/// Statement texts for one state of the generations. What inserts into the current generation, or prolongs a record,
/// does nothing when the generations have moved on since; what finds nothing may have looked in the wrong place then,
/// and says so by the number that it returns. What a schema of this shape never needs is empty: one that turns has no
/// `reap`, one that does not has nothing of the keeper's.
struct PgStatements {
    PgStatements(const SchemaOptions& naming, const PartitionSet& partitions);

    std::string claim;  ///< new keys alone; columns: claim_column
    std::string claim_with_request;
    std::string lookup;     ///< columns: record_column
    std::string get_chunk;  ///< columns: chunk_column
    std::string verify;     ///< columns: verify_column
    std::string drop_old_chunks;
    std::string delete_record;  ///< columns: delete_column
    std::map<PartitionId, PartitionStatements> slots;
    PgCommandStatements commands;
    std::string rotate;         ///< one row, true when the next generation has begun
    std::string truncate;       ///< one row, true when the slot is empty now
    std::string reap;           ///< a schema that does not turn; one row: reap_column
    std::string reap_chunks;    ///< a schema that turns; one row: their number
    std::string become_leader;  ///< the time, when we are the one who looks after the generations; else no row
};

/// slot, number. Not part of PgStatements, which are made from what it says.
std::string partitions_sql(const SchemaOptions& naming);

/// What operators took away of late: at least one row, whose id is null when there is nothing; columns:
/// invalidation_column. No state of the generations matters to it.
std::string invalidations_sql(const SchemaOptions& naming);

/// What `claim` and `take` return for each record they took.
namespace claim_column {
enum : int { id, attempt, created_at };
}

/// What `lookup` returns: at least one row, whose id is null when nothing was found.
namespace record_column {
enum : int {
    number,
    now,
    slot,
    id,
    route,
    state,
    attempt,
    owner,
    fingerprint,
    created_at,
    lease_until,
    expires_at,
    remembered_until,
    completed_at,
    reason,
    upstream_committed,
    trace_id,
    awaits_delivery,
    chunks,
    body_bytes,
    head,
    body,
    place,  ///< where records are listed
};
}

/// What `verify` returns: at least one row, likewise.
namespace verify_column {
enum : int { number, slot, id, owner, attempt, state, reason, upstream_committed };
}

/// What `get_chunk` returns: at least one row, likewise.
namespace chunk_column {
enum : int { number, id, bytes };
}

/// What `dequeue_due` returns for each request.
namespace due_column {
enum : int { id, created_at, route, tries, entity, sequence, head, body };
}

/// What is said of a kept request.
namespace request_column {
enum : int { id, created_at, route, tries, dead_lettered, due_at, reason, maybe_executed, missing_route_count };
}

namespace invalidation_column {
enum : int { now, version, id, at };
}

/// What `withdraw` returns for each note it left, and, without a time, for each record whose request is spared.
namespace delete_column {
enum : int { id, at };
}

/// What `reap` returns.
namespace reap_column {
enum : int { records, more };
}

/// What a step of `carry` returns: whether it was done at all, the records that were expired, those carried over.
namespace move_column {
enum : int { done, gone, carried };
}

/// What a step of `count_open` returns: the records whose outcome is open, and how many of them are unknown outcomes.
namespace open_column {
enum : int { open, unknown };
}

/// What `survey` returns. The counts are of about sample_pages of the pages, drawn by chance.
namespace sample_column {
enum : int {
    number,
    slot,
    age_ms,  ///< since the generation began
    pages,
    life_ms,  ///< how long nine in ten of its records are to live
    in_flight,
    unknown,
    completed,
    not_replayable,
    tombstones,
    dead,
};
}

}  // namespace oncegate::store
