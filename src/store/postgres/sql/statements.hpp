#pragma once
// The SQL statements of the PostgreSQL backend; sql/parameters binds their parameters. Each batch statement can run as
// its own transaction, handles many records, and locks rows in ID order to avoid deadlocks. No statement depends on
// session state, so any connection pooler works.

#include <cstdint>
#include <map>
#include <string>

#include "store/postgres/sql/partitions.hpp"

namespace oncegate::store {

/// The SQL statements that work on one partition. Names such as claim_column refer to the lists of result columns
/// below.
struct PartitionStatements {
    std::string reclaim;  ///< claims expired or `unknown` records; returns claim_column
    std::string reclaim_with_request;
    std::string complete;
    std::string complete_with_request;
    std::string release;
    std::string release_with_request;
    std::string mark_unknown;
    std::string renew;
    std::string put_chunk;
    std::string sample;          ///< returns one row of sample_column
    std::string count_open;      ///< counts unfinished records in a page range; returns one row of open_column
    std::string move_live_rows;  ///< moves live records out of a page range; returns one row of move_column
    std::string pages;           ///< returns the number of pages in the record table
    std::string list_by_ctid;    ///< returns record_column, including the ctid as text
    std::string list_by_id;      ///< returns record_column with an empty ctid
};

/// The statements that postgres/commands uses.
struct PgCommandStatements {
    std::string dequeue_due;      ///< returns due_column
    std::string find_scan_bound;  ///< returns a timestamp or no row
    std::string reschedule;
    std::string drop_request;
    std::string find_request;       ///< returns request_column
    std::string list_dead_letters;  ///< returns request_column
    std::string get_entity_lock;    ///< returns the sequence, the holder and the expiry time
    std::string is_running;         ///< returns a boolean
    std::string lock_entity;
    std::string advance_sequence;
    std::string put_checkpoint;
    std::string get_checkpoint;  ///< returns the name and the state
};

/// The SQL statements generated for one partition layout.
///
/// They become outdated when another partition becomes current. Outdated statements that insert a record or extend its
/// lifetime have no effect. Reads return the current partition's sequence number, so the caller can detect the change.
///
/// `reap` is generated only for a single-partition schema, and the partition maintenance statements only for a schema
/// with several partitions.
struct PgStatements {
    PgStatements(const SchemaOptions& schema_options, const PartitionSet& partitions);

    std::string claim;  ///< claims new keys only; returns claim_column
    std::string claim_with_request;
    std::string lookup;     ///< returns record_column
    std::string get_chunk;  ///< returns chunk_column
    std::string verify;     ///< returns verify_column
    std::string drop_old_chunks;
    std::string delete_record;  ///< returns delete_column
    std::map<PartitionId, PartitionStatements> by_partition;
    PgCommandStatements commands;
    std::string rotate;         ///< returns true if the partitions were rotated
    std::string truncate;       ///< returns true if the partition was truncated
    std::string reap;           ///< for a single partition; returns one row of reap_column
    std::string reap_chunks;    ///< for rotating partitions; returns the number of chunks deleted
    std::string become_leader;  ///< returns the time if this instance is the maintenance leader, otherwise no row
};

/// Returns a query for the ID and sequence number of each partition. Its result is needed to build PgStatements.
std::string partitions_sql(const SchemaOptions& schema_options);

/// Returns a query for the recent invalidations (invalidation_column). If there are none, it yields one row with a null
/// ID. The query is independent of the partition layout.
std::string invalidations_sql(const SchemaOptions& schema_options);

/// The result columns of `claim` and `reclaim`, with one row per successful claim.
namespace claim_column {
enum : int { id, attempt, created_at };
}

/// The result columns of `lookup`. If no record is found, there is one row with a null ID.
namespace record_column {
enum : int {
    number,
    now,
    partition,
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
    ctid,  ///< only in listings
};
}

/// The result columns of `verify`. If no record is found, there is one row with a null ID.
namespace verify_column {
enum : int { number, partition, id, owner, attempt, state, reason, upstream_committed };
}

/// The result columns of `get_chunk`. If no chunk is found, there is one row with a null ID.
namespace chunk_column {
enum : int { number, id, bytes };
}

/// The result columns of `dequeue_due`.
namespace due_column {
enum : int { id, created_at, route, tries, entity, sequence, head, body };
}

/// The result columns of `find_request` and `list_dead_letters`.
namespace request_column {
enum : int { id, created_at, route, tries, dead_lettered, due_at, reason, maybe_executed, missing_route_count };
}

namespace invalidation_column {
enum : int { now, version, id, at };
}

/// The result columns of `delete_record`. There is one row per invalidation written, and a row with a null `at` for
/// each record that was skipped because it awaits delivery.
namespace delete_column {
enum : int { id, at };
}

/// The result columns of `reap`.
namespace reap_column {
enum : int { records, more };
}

/// The result columns of `move_live_rows`: whether the step ran, and the numbers of expired and moved records.
namespace move_column {
enum : int { done, expired, moved };
}

/// The result columns of `count_open`: the number of unfinished records, and how many of those are unknown.
namespace open_column {
enum : int { open, unknown };
}

/// The result columns of `sample`. The counts cover about sample_pages randomly chosen pages.
namespace sample_column {
enum : int {
    number,
    partition,
    age_ms,  ///< time since the partition became current
    pages,
    ttl_ms,  ///< the 90th percentile of the record TTLs
    in_flight,
    unknown,
    completed,
    not_replayable,
    tombstones,
    dead,
};
}

}  // namespace oncegate::store
