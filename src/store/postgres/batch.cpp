#include "store/postgres/batch.hpp"

#include <algorithm>
#include <tuple>
#include <unordered_map>
#include <utility>

#include "store/batch_plan.hpp"
#include "store/postgres/sql/parameters.hpp"
#include "store/postgres/sql/rows.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

/// The maximum number of restarts per operation. An operation restarts if its record is created, deleted or moved
/// between two of its statements. Each restart requires a concurrent change, such as a partition rotation.
constexpr unsigned rounds_max = 32;

/// The maximum number of retries after a deadlock or serialization failure.
constexpr unsigned retries_max = 1;

/// Matches result rows to the operations at `indexes` by record ID and calls `on_match(index, row)` once for each
/// match. Returns the indexes of the operations that have no row.
template <class OnMatch>
std::vector<std::size_t> match_rows(const Batch& batch, const std::vector<std::size_t>& indexes, const PgResult& rows,
                                    int id_column, OnMatch on_match) {
    std::unordered_map<RecordId, std::size_t, core::RecordIdHash> by_id;
    by_id.reserve(indexes.size());
    for (const auto index : indexes) by_id.emplace(operation_id(batch[index]), index);
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        if (pg_is_null(rows, row, id_column)) continue;
        if (const auto match = by_id.extract(read_pg_id(rows, row, id_column))) on_match(match.mapped(), row);
    }
    std::vector<std::size_t> unmatched;
    unmatched.reserve(by_id.size());
    for (const auto& [id, index] : by_id) unmatched.push_back(index);
    return unmatched;
}

/// Returns whether the operation must also insert or delete a stored request.
bool has_stored_request(const Operation& operation) {
    if (const auto* claim = std::get_if<Claim>(&operation)) return claim->request != nullptr;
    if (const auto* complete = std::get_if<Complete>(&operation)) return complete->token.stores_request;
    const auto* release = std::get_if<Release>(&operation);
    return release != nullptr && release->token.stores_request;
}

/// Determines from the current row why a write affected no rows.
struct TransitionFor {
    const StoredRecord* row;

    template <class FencedWrite>
    Transition operator()(const FencedWrite& operation) const {
        return transition_for(operation, row);
    }
    Transition operator()(const Claim&) const { return Transition::stale; }
    Transition operator()(const Lookup&) const { return Transition::stale; }
    Transition operator()(const GetChunk&) const { return Transition::stale; }
    Transition operator()(const Delete&) const { return Transition::stale; }
};

}  // namespace

PgBatch::PgBatch(const Batch& batch, std::shared_ptr<const PartitionSnapshot> snapshot, ClaimStrategy strategy)
    : batch_(&batch),
      snapshot_(std::move(snapshot)),
      results_(batch.size()),
      rounds_(batch.size(), 0),
      deleted_at_(batch.size(), 0) {
    for (std::size_t index = 0; index < batch.size(); ++index) {
        const auto task = initial_task(batch[index]);
        const bool lookup_first = task == Task::claim && strategy == ClaimStrategy::lookup_first;
        plan(lookup_first ? Task::find_existing : task, snapshot_->partitions.current, index);
    }
}

void PgBatch::set_snapshot(std::shared_ptr<const PartitionSnapshot> snapshot) {
    snapshot_ = std::move(snapshot);
    needs_snapshot_ = false;
    // Pending jobs may refer to partitions that are no longer in use, so they restart in the current partition.
    for (const auto& job : std::exchange(pending_, {}))
        for (const auto index : job.indexes) plan(job.task, snapshot_->partitions.current, index);
}

PgBatch::Task PgBatch::initial_task(const Operation& operation) {
    struct TaskVisitor {
        Task operator()(const Claim&) const { return Task::claim; }
        Task operator()(const Complete&) const { return Task::complete; }
        Task operator()(const Release&) const { return Task::release; }
        Task operator()(const MarkUnknown&) const { return Task::mark_unknown; }
        Task operator()(const Renew&) const { return Task::renew; }
        Task operator()(const PutChunk&) const { return Task::put_chunk; }
        Task operator()(const Lookup&) const { return Task::lookup; }
        Task operator()(const GetChunk&) const { return Task::get_chunk; }
        Task operator()(const Delete&) const { return Task::delete_record; }
    };
    return std::visit(TaskVisitor{}, operation);
}

void PgBatch::plan(Task task, PartitionId partition, std::size_t index) {
    const auto with_request = has_stored_request((*batch_)[index]) ? WithRequest::yes : WithRequest::no;
    const auto can_join = [&](const Job& job) {
        return job.task == task && job.partition == partition && job.with_request == with_request && job.tries == 0 &&
               !job.isolated;
    };
    auto job = std::find_if(pending_.begin(), pending_.end(), can_join);
    if (job == pending_.end()) job = pending_.insert(pending_.end(), Job{task, partition, with_request, {}, 0, false});
    job->indexes.push_back(index);
}

/// Restarts an operation in the current partition.
void PgBatch::restart(std::size_t index) {
    replan(initial_task((*batch_)[index]), snapshot_->partitions.current, index);
}

/// Schedules another statement for the operation at `index`. After rounds_max such calls, the operation fails as
/// `overloaded`, so that a constantly changing record cannot keep the batch running forever.
void PgBatch::replan(Task task, PartitionId partition, std::size_t index) {
    if (++rounds_[index] <= rounds_max) {
        plan(task, partition, index);
    } else {
        results_[index] = not_applied(StoreError::Kind::overloaded, "too many concurrent changes to the record");
    }
}

void PgBatch::handle_replies(const PgReplies& replies) {
    auto sent = std::exchange(sent_, {});
    for (std::size_t index = 0; index < sent.size(); ++index) {
        if (index < replies.received.size()) {
            handle_reply(sent[index], replies.received[index]);
        } else if (replies.connection_error) {
            fail(sent[index], *replies.connection_error);
        }
    }
}

void PgBatch::handle_reply(Job& job, const PgReply& reply) {
    if (reply.error) {
        handle_error(job, *reply.error);
    } else if (reply.rows) {
        handle_rows(job, reply.rows);
    } else if (!std::exchange(job.isolated, true)) {
        pending_.push_back(std::move(job));  // Another statement in the same transaction failed.
    } else {
        fail(job, not_applied(StoreError::Kind::rejected, "the database returned no result"));
    }
}

void PgBatch::handle_error(Job& job, const PgError& error) {
    switch (recovery_action(error.sqlstate)) {
        case RecoveryAction::retry:
            if (job.tries++ < retries_max) {
                pending_.push_back(std::move(job));
                return;
            }
            break;
        case RecoveryAction::run_individually:
            if (job.indexes.size() > 1) {
                for (const auto index : job.indexes)
                    pending_.push_back(Job{job.task, job.partition, job.with_request, {index}, job.tries, true});
                return;
            }
            break;
        case RecoveryAction::reconnect: needs_reconnect_ = true; break;
        case RecoveryAction::fail: break;
    }
    fail(job, to_store_error(error));
}

void PgBatch::handle_rows(const Job& job, const PgResult& rows) {
    switch (job.task) {
        case Task::claim:
        case Task::reclaim: return handle_claims(job, rows);
        case Task::find_existing: return handle_existing(job, rows);
        case Task::complete:
        case Task::release:
        case Task::mark_unknown:
        case Task::renew:
        case Task::put_chunk: return handle_writes(job, rows);
        case Task::verify: return handle_verified(job, rows);
        case Task::lookup: return handle_lookups(job, rows);
        case Task::get_chunk: return handle_chunks(job, rows);
        case Task::delete_record: return handle_deleted(job, rows);
        case Task::verify_deleted: return handle_verified_deleted(job, rows);
        case Task::drop_old_chunks: return;
    }
}

/// Returns whether `rows` shows that another partition became current after the partition layout (`snapshot_`) was
/// loaded. If so, the query may have missed records, and the job's operations are restarted with the new layout.
bool PgBatch::snapshot_is_stale(const Job& job, const PgResult& rows) {
    constexpr int number_column = 0;  // Every read returns the current sequence number in its first column.
    if (PQntuples(rows.get()) > 0 && read_pg_number(rows, 0, number_column) == snapshot_->partitions.number)
        return false;
    needs_snapshot_ = true;
    for (const auto index : job.indexes) restart(index);
    return true;
}

void PgBatch::handle_claims(const Job& job, const PgResult& rows) {
    const auto decision = job.task == Task::claim ? ClaimDecision::fresh : ClaimDecision::take_over;
    const auto unmatched = match_rows(*batch_, job.indexes, rows, claim_column::id, [&](std::size_t index, int row) {
        results_[index] = ClaimOutcome(read_claimed(rows, row, decision));
        if (decision != ClaimDecision::fresh) plan(Task::drop_old_chunks, snapshot_->partitions.current, index);
    });
    for (const auto index : unmatched) plan(Task::find_existing, snapshot_->partitions.current, index);
}

void PgBatch::handle_existing(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    const auto unmatched = match_rows(*batch_, job.indexes, rows, record_column::id,
                                      [&](std::size_t index, int row) { resolve_claim(index, rows, row); });
    for (const auto index : unmatched) restart(index);
}

/// Resolves a claim against the existing record in `row`.
void PgBatch::resolve_claim(std::size_t index, const PgResult& rows, int row) {
    const auto& claim = std::get<Claim>((*batch_)[index]);
    const auto [stored, partition, now_ms] = read_record_row(rows, row);
    switch (decide_claim(&stored, claim, encode_fingerprint(claim.fingerprint), now_ms)) {
        case ClaimDecision::fresh: break;
        case ClaimDecision::repeat: results_[index] = ClaimOutcome(make_claimed(ClaimDecision::repeat, stored)); break;
        case ClaimDecision::existing: {
            auto record = read_record(rows, row, stored, effective_state(stored, now_ms).value_or(stored.state));
            results_[index] =
                record ? OperationResult(ClaimOutcome(std::move(*record))) : OperationResult(record.error());
            break;
        }
        case ClaimDecision::after_expiry:
        case ClaimDecision::take_over: replan(Task::reclaim, partition, index); break;
    }
}

void PgBatch::handle_writes(const Job& job, const PgResult& rows) {
    const auto unmatched = match_rows(*batch_, job.indexes, rows, 0,
                                      [&](std::size_t index, int) { results_[index] = WriteResult::applied; });
    for (const auto index : unmatched) plan(Task::verify, snapshot_->partitions.current, index);
}

void PgBatch::handle_verified(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    const auto unmatched = match_rows(*batch_, job.indexes, rows, verify_column::id, [&](std::size_t index, int row) {
        StoredRecord stored;
        stored.owner = read_pg_owner(rows, row, verify_column::owner);
        stored.attempt = static_cast<std::uint32_t>(read_pg_number(rows, row, verify_column::attempt));
        stored.state = static_cast<core::State>(read_pg_number(rows, row, verify_column::state));
        stored.reason = pg_bytes(rows, row, verify_column::reason);
        stored.upstream_committed = read_pg_bool(rows, row, verify_column::upstream_committed);
        const auto transition = std::visit(TransitionFor{&stored}, (*batch_)[index]);
        if (transition == Transition::write) {
            // The write is still valid but matched no row, so the record is in another partition or was moved
            // concurrently. Repeat the write in the partition where the record was just found.
            replan(initial_task((*batch_)[index]),
                   static_cast<PartitionId>(read_pg_number(rows, row, verify_column::partition)), index);
        } else {
            results_[index] = write_result(transition);
        }
    });
    for (const auto index : unmatched) {
        const auto transition = std::visit(TransitionFor{nullptr}, (*batch_)[index]);
        results_[index] = write_result(transition);
    }
}

void PgBatch::handle_lookups(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    for (const auto index : job.indexes) results_[index] = std::optional<Record>();
    match_rows(*batch_, job.indexes, rows, record_column::id, [&](std::size_t index, int row) {
        const auto [stored, partition, now_ms] = read_record_row(rows, row);
        const auto state = effective_state(stored, now_ms);
        if (!state) return;
        auto record = read_record(rows, row, stored, *state);
        results_[index] =
            record ? OperationResult(std::optional<Record>(std::move(*record))) : OperationResult(record.error());
    });
}

void PgBatch::handle_chunks(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    for (const auto index : job.indexes) results_[index] = std::optional<std::string>();
    match_rows(*batch_, job.indexes, rows, chunk_column::id, [&](std::size_t index, int row) {
        results_[index] = std::optional<std::string>(pg_bytes(rows, row, chunk_column::bytes));
    });
}

/// Handles the result of the delete statement and schedules a read to confirm that each record is gone. The delete
/// statement can miss a record that is concurrently moved between partitions.
void PgBatch::handle_deleted(const Job& job, const PgResult& rows) {
    const auto verify = [this](std::size_t index) { plan(Task::verify_deleted, snapshot_->partitions.current, index); };
    const auto unmatched = match_rows(*batch_, job.indexes, rows, delete_column::id, [&](std::size_t index, int row) {
        if (pg_is_null(rows, row, delete_column::at)) {
            results_[index] = WriteResult::stale;  // The stored request still awaits delivery.
            return;
        }
        deleted_at_[index] = read_pg_ms(rows, row, delete_column::at);
        verify(index);
    });
    for (const auto index : unmatched) verify(index);
}

void PgBatch::handle_verified_deleted(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    const auto unmatched = match_rows(*batch_, job.indexes, rows, record_column::id, [&](std::size_t index, int row) {
        const auto [stored, partition, now_ms] = read_record_row(rows, row);
        const auto transition = transition_for(std::get<Delete>((*batch_)[index]), &stored, now_ms);
        const bool was_deleted = deleted_at_[index] != 0;
        if (was_deleted && stored.created_ms >= deleted_at_[index]) {
            results_[index] = WriteResult::applied;  // The key was claimed again after the deletion.
        } else if (transition == Transition::stale) {
            results_[index] = WriteResult::stale;
        } else {
            restart(index);
        }
    });
    for (const auto index : unmatched) {
        if (deleted_at_[index] != 0) {
            results_[index] = WriteResult::applied;
        } else {
            restart(index);  // The record was in flight during the deletion, so no invalidation was written.
        }
    }
}

void PgBatch::fail_remaining(const StoreError& error) {
    for (const auto& job : sent_) fail(job, error);
    for (const auto& job : pending_) {
        auto job_error = error;
        if (job.task != Task::verify && job.task != Task::verify_deleted)
            job_error.certainty = StoreError::Certainty::not_applied;
        fail(job, job_error);
    }
    sent_.clear();
    pending_.clear();
}

void PgBatch::fail(const Job& job, StoreError error) {
    switch (job.task) {
        case Task::drop_old_chunks: return;  // The claim is already durable, and the reaper deletes leftover chunks.
        case Task::lookup:
        case Task::get_chunk:
        case Task::find_existing: error.certainty = StoreError::Certainty::not_applied; break;
        case Task::claim:
        case Task::reclaim:
        case Task::complete:
        case Task::release:
        case Task::mark_unknown:
        case Task::renew:
        case Task::put_chunk:
        case Task::delete_record:
        case Task::verify_deleted:
        case Task::verify: break;
    }
    for (const auto index : job.indexes) results_[index] = error;
}

/// Returns whether the job runs in the transaction that a batch's claims and completions share. Under load, every batch
/// has both, so sharing saves a commit. The two statements are always sent in the same order to avoid deadlocks between
/// instances.
bool PgBatch::shares_commit(const Job& job) {
    return (job.task == Task::claim || job.task == Task::complete) && job.tries == 0 && !job.isolated;
}

std::vector<PgQuery> PgBatch::next_round() {
    sent_ = std::exchange(pending_, {});
    const auto sort_key = [](const Job& job) { return std::tuple(job.task, job.partition, job.with_request); };
    const auto precedes = [&](const Job& left, const Job& right) {
        return shares_commit(left) && (!shares_commit(right) || sort_key(left) < sort_key(right));
    };
    std::stable_sort(sent_.begin(), sent_.end(), precedes);
    std::vector<PgQuery> queries;
    queries.reserve(sent_.size());
    for (const auto& job : sent_) {
        queries.push_back(make_query(job));
        queries.back().joins_previous = queries.size() > 1 && shares_commit(job);
    }
    return queries;
}

template <class Op>
std::vector<const Op*> PgBatch::job_operations(const Job& job) const {
    std::vector<const Op*> operations;
    operations.reserve(job.indexes.size());
    for (const auto index : job.indexes) operations.push_back(&std::get<Op>((*batch_)[index]));
    return operations;
}

std::vector<RecordId> PgBatch::job_ids(const Job& job) const {
    std::vector<RecordId> ids;
    ids.reserve(job.indexes.size());
    for (const auto index : job.indexes) ids.push_back(operation_id((*batch_)[index]));
    return ids;
}

PgQuery PgBatch::make_query(const Job& job) const {
    const auto& statements = *snapshot_->statements;
    const auto& per_partition = statements.by_partition.at(job.partition);
    const auto number = snapshot_->partitions.number;
    const bool with_request = job.with_request == WithRequest::yes;
    switch (job.task) {
        case Task::claim:
            return claim_query(with_request ? statements.claim_with_request : statements.claim,
                               job_operations<Claim>(job), number, job.with_request);
        case Task::reclaim:
            return claim_query(with_request ? per_partition.reclaim_with_request : per_partition.reclaim,
                               job_operations<Claim>(job), number, job.with_request);
        case Task::complete:
            return complete_query(with_request ? per_partition.complete_with_request : per_partition.complete,
                                  job_operations<Complete>(job), number);
        case Task::release:
            return release_query(with_request ? per_partition.release_with_request : per_partition.release,
                                 job_operations<Release>(job));
        case Task::mark_unknown:
            return mark_unknown_query(per_partition.mark_unknown, job_operations<MarkUnknown>(job), number);
        case Task::renew: return renew_query(per_partition.renew, job_operations<Renew>(job), number);
        case Task::put_chunk: return put_chunk_query(per_partition.put_chunk, job_operations<PutChunk>(job));
        case Task::get_chunk: return get_chunk_query(statements.get_chunk, job_operations<GetChunk>(job));
        case Task::delete_record:
            return delete_record_query(statements.delete_record, job_operations<Delete>(job), number);
        case Task::drop_old_chunks:
            return drop_old_chunks_query(statements.drop_old_chunks, job_operations<Claim>(job));
        case Task::lookup:
        case Task::find_existing:
        case Task::verify_deleted: return ids_query(statements.lookup, job_ids(job));
        case Task::verify: return ids_query(statements.verify, job_ids(job));
    }
    return {};
}

}  // namespace oncegate::store
