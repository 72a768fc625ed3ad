#pragma once
// Carries a batch through its pipelines without doing any I/O: says which statements to send next, takes what came of
// them, and in the end has a result for every operation. Most batches are done after one round; records that stood in
// the way, changes that found their record elsewhere or moved on, and statements that failed need another.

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
    /// `batch` must outlive the object.
    PgBatch(const Batch& batch, std::shared_ptr<const PartitionSnapshot> view,
            ClaimStrategy order = ClaimStrategy::try_first);

    /// False when every operation has its result.
    bool has_work() const { return !todo_.empty(); }

    /// Whether the generations have moved on: use() must bring what they are now before the next round.
    bool wants_view() const { return wants_view_; }
    void use(std::shared_ptr<const PartitionSnapshot> view);

    /// The statements of the next round. Their replies go to take() before the next call.
    std::vector<PgQuery> next_round();

    /// What came of the last round. Replies may be missing at the end: their operations get `replies.broken`.
    void take(const PgReplies& replies);

    /// Nothing more can be sent: what has no result yet gets this fault, with the certainty that its progress allows.
    void give_up(const StoreError& fault);

    /// Whether a reply said that this server should be left.
    bool wants_reconnect() const { return wants_reconnect_; }

    std::vector<OperationResult> results() { return std::move(results_); }

 private:
    enum class Task : std::uint8_t {
        claim,
        find_existing,  ///< claims that took nothing, or look first: what stands?
        take,           ///< claims of a record that is there
        complete,
        release,
        mark_unknown,
        renew,
        put_chunk,
        verify,  ///< changes that changed nothing: elsewhere, a repeat, or stale?
        lookup,
        get_chunk,
        delete_record,
        verify_deleted,   ///< withdrawals: is the record gone wherever it lay?
        drop_old_chunks,  ///< claims that began a new life or took over
    };

    /// One statement to send: a task and the operations (places in the batch) it works on, in one slot where the task
    /// is a slot's.
    struct Job {
        Task task;
        PartitionId slot = 0;
        WithRequest with_request = WithRequest::no;
        std::vector<std::size_t> places;
        unsigned tries = 0;
        bool alone = false;  ///< what it was sent with failed: no other operations, and a transaction of its own
    };

    static Task task_of(const Operation& operation);
    static bool shares_commit(const Job& job);
    void plan(Task task, PartitionId slot, std::size_t place);
    void replan(Task task, PartitionId slot, std::size_t place);
    void plan_again(std::size_t place);
    PgQuery query_of(const Job& job) const;
    template <class Op>
    std::vector<const Op*> operations_of(const Job& job) const;
    std::vector<RecordId> ids_of(const Job& job) const;

    void take_reply(Job& job, const PgReply& reply);
    void take_error(Job& job, const PgError& error);
    void take_rows(const Job& job, const PgResult& rows);
    void take_claims(const Job& job, const PgResult& rows);
    void take_existing(const Job& job, const PgResult& rows);
    void take_changes(const Job& job, const PgResult& rows);
    void take_verified(const Job& job, const PgResult& rows);
    void take_lookups(const Job& job, const PgResult& rows);
    void take_chunks(const Job& job, const PgResult& rows);
    void take_deleted(const Job& job, const PgResult& rows);
    void take_verified_deleted(const Job& job, const PgResult& rows);

    void resolve_claim(std::size_t place, const PgResult& rows, int row);
    bool snapshot_is_stale(const Job& job, const PgResult& rows);
    void fail(const Job& job, StoreError fault);

    const Batch* batch_;
    std::shared_ptr<const PartitionSnapshot> view_;
    std::vector<Job> todo_;
    std::vector<Job> sent_;
    std::vector<OperationResult> results_;
    std::vector<unsigned> rounds_;          ///< how often each operation had to begin again
    std::vector<std::int64_t> deleted_at_;  ///< when the note of each withdrawal was left; 0: none
    bool wants_view_ = false;
    bool wants_reconnect_ = false;
};

}  // namespace oncegate::store
