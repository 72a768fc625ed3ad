#pragma once
// The state machine that executes a batch on PostgreSQL. It performs no I/O: it produces the statements for each round
// trip and consumes their replies until every operation has a result. Most batches need one round. Claims for existing
// keys, writes that affect no rows and failed statements need more.

#include <memory>
#include <optional>
#include <vector>

#include "store/backend.hpp"
#include "store/postgres/claim_strategy.hpp"
#include "store/postgres/client/connection.hpp"
#include "store/postgres/sql/parameters.hpp"
#include "store/postgres/sql/statement_cache.hpp"

namespace oncegate::store {

class PgBatch {
 public:
    /// Plans the first round of statements for `batch`, which must outlive this object.
    PgBatch(const Batch& batch, std::shared_ptr<const PartitionSnapshot> snapshot,
            ClaimStrategy strategy = ClaimStrategy::insert_first);

    /// Returns whether another round is needed.
    bool has_work() const { return !pending_.empty(); }

    /// Returns whether the partitions have rotated. If so, call set_snapshot() before the next round.
    bool needs_snapshot() const { return needs_snapshot_; }
    void set_snapshot(std::shared_ptr<const PartitionSnapshot> snapshot);

    /// Returns the statements for the next round. Pass their replies to handle_replies() before calling this again.
    std::vector<PgQuery> next_round();

    /// Processes the replies of the last round. Operations without a reply fail with `replies.connection_error`.
    void handle_replies(const PgReplies& replies);

    /// Fails all unfinished operations with `error`. Those that cannot have changed the store are reported as not
    /// applied.
    void fail_remaining(const StoreError& error);

    /// Returns whether a reply showed that the server is no longer usable.
    bool needs_reconnect() const { return needs_reconnect_; }

    std::vector<OperationResult> results() { return std::move(results_); }

 private:
    enum class Task : std::uint8_t {
        claim,
        find_existing,  ///< reads the record for a claim that inserted nothing, or for lookup_first
        reclaim,        ///< claims an expired record or takes over an unknown one
        complete,
        release,
        mark_unknown,
        renew,
        put_chunk,
        verify,  ///< determines why a write affected no rows
        lookup,
        get_chunk,
        delete_record,
        verify_deleted,   ///< checks that a deleted record is absent from all partitions
        drop_old_chunks,  ///< deletes the chunks of previous owners after a reclaim
    };

    /// One statement to send. `indexes` selects its operations from the batch. `partition` applies only to tasks that
    /// have per-partition statements.
    struct Job {
        Task task;
        PartitionId partition = 0;
        WithRequest with_request = WithRequest::no;
        std::vector<std::size_t> indexes;
        unsigned tries = 0;
        bool isolated = false;  ///< set after a shared statement or transaction failed; the job then runs separately
    };

    static Task initial_task(const Operation& operation);
    static bool shares_commit(const Job& job);
    void plan(Task task, PartitionId partition, std::size_t index);
    void replan(Task task, PartitionId partition, std::size_t index);
    void restart(std::size_t index);
    PgQuery make_query(const Job& job) const;
    template <class Op>
    std::vector<const Op*> job_operations(const Job& job) const;
    std::vector<RecordId> job_ids(const Job& job) const;

    void handle_reply(Job& job, const PgReply& reply);
    void handle_error(Job& job, const PgError& error);
    void handle_rows(const Job& job, const PgResult& rows);
    void handle_claims(const Job& job, const PgResult& rows);
    void handle_existing(const Job& job, const PgResult& rows);
    void handle_writes(const Job& job, const PgResult& rows);
    void handle_verified(const Job& job, const PgResult& rows);
    void handle_lookups(const Job& job, const PgResult& rows);
    void handle_chunks(const Job& job, const PgResult& rows);
    void handle_deleted(const Job& job, const PgResult& rows);
    void handle_verified_deleted(const Job& job, const PgResult& rows);

    void resolve_claim(std::size_t index, const PgResult& rows, int row);
    bool snapshot_is_stale(const Job& job, const PgResult& rows);
    void fail(const Job& job, StoreError error);

    const Batch* batch_;
    std::shared_ptr<const PartitionSnapshot> snapshot_;
    std::vector<Job> pending_;
    std::vector<Job> sent_;
    std::vector<OperationResult> results_;
    std::vector<unsigned> rounds_;          ///< the number of restarts of each operation
    std::vector<std::int64_t> deleted_at_;  ///< the invalidation time of each Delete, or 0 if none was written
    bool needs_snapshot_ = false;
    bool needs_reconnect_ = false;
};

}  // namespace oncegate::store
