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

/// An operation whose record vanished, came or moved between the statement that met it and the one that read it starts
/// over. Each time takes a change by somebody else in just that moment; a turn of the generations is one.
constexpr unsigned rounds_max = 32;

/// How often a statement that met a deadlock or a serialisation conflict is sent again.
constexpr unsigned retries_max = 1;

/// Matches result rows to the operations at `indexes` by record ID and calls `on_match(index, row)` once for each
/// match. Returns the indexes of the operations that have no row.
template <class OnMatch>
std::vector<std::size_t> match_rows(const Batch& batch, const std::vector<std::size_t>& indexes, const PgResult& rows,
                                    int id_column, OnMatch on_match) {
    std::unordered_map<RecordId, std::size_t, core::RecordIdHash> by_id;
    by_id.reserve(indexes.size());
    for (const auto index : indexes) by_id.emplace(id_of(batch[index]), index);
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

/// What a change that changed nothing means, given the row that is there now.
struct TransitionFor {
    const StoredRecord* row;

    template <class OwnersChange>
    Transition operator()(const OwnersChange& operation) const {
        return transition_for(operation, row);
    }
    Transition operator()(const Claim&) const { return Transition::stale; }
    Transition operator()(const Lookup&) const { return Transition::stale; }
    Transition operator()(const GetChunk&) const { return Transition::stale; }
    Transition operator()(const Delete&) const { return Transition::stale; }
};

}  // namespace

PgBatch::PgBatch(const Batch& batch, std::shared_ptr<const PartitionSnapshot> view, ClaimStrategy order)
    : batch_(&batch),
      view_(std::move(view)),
      results_(batch.size()),
      rounds_(batch.size(), 0),
      deleted_at_(batch.size(), 0) {
    for (std::size_t place = 0; place < batch.size(); ++place) {
        const auto task = task_of(batch[place]);
        const bool looks = task == Task::claim && order == ClaimStrategy::look_first;
        plan(looks ? Task::find_existing : task, view_->partitions.current, place);
    }
}

void PgBatch::use(std::shared_ptr<const PartitionSnapshot> view) {
    view_ = std::move(view);
    wants_view_ = false;
    // What was planned for a slot that is no longer there, or by texts of before, begins where new records are.
    for (const auto& job : std::exchange(todo_, {}))
        for (const auto place : job.places) plan(job.task, view_->partitions.current, place);
}

PgBatch::Task PgBatch::task_of(const Operation& operation) {
    struct TaskOf {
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
    return std::visit(TaskOf{}, operation);
}

void PgBatch::plan(Task task, PartitionId slot, std::size_t place) {
    const auto with_request = has_stored_request((*batch_)[place]) ? WithRequest::yes : WithRequest::no;
    const auto same = [&](const Job& job) {
        return job.task == task && job.slot == slot && job.with_request == with_request && job.tries == 0 && !job.alone;
    };
    auto job = std::find_if(todo_.begin(), todo_.end(), same);
    if (job == todo_.end()) job = todo_.insert(todo_.end(), Job{task, slot, with_request, {}, 0, false});
    job->places.push_back(place);
}

/// Restarts an operation in the current partition.
void PgBatch::plan_again(std::size_t place) { replan(task_of((*batch_)[place]), view_->partitions.current, place); }

/// Like plan(), but fails the operation after rounds_max calls.
void PgBatch::replan(Task task, PartitionId slot, std::size_t place) {
    if (++rounds_[place] <= rounds_max) {
        plan(task, slot, place);
    } else {
        results_[place] =
            not_applied(StoreError::Kind::overloaded, "the record came, went or moved too often to be worked on");
    }
}

void PgBatch::take(const PgReplies& replies) {
    auto sent = std::exchange(sent_, {});
    for (std::size_t index = 0; index < sent.size(); ++index) {
        if (index < replies.known.size()) {
            take_reply(sent[index], replies.known[index]);
        } else if (replies.broken) {
            fail(sent[index], *replies.broken);
        }
    }
}

void PgBatch::take_reply(Job& job, const PgReply& reply) {
    if (reply.error) {
        take_error(job, *reply.error);
    } else if (reply.rows) {
        take_rows(job, reply.rows);
    } else if (!std::exchange(job.alone, true)) {
        todo_.push_back(std::move(job));  // undone with what it shared a transaction with
    } else {
        fail(job, not_applied(StoreError::Kind::refused, "the database gave no rows"));
    }
}

void PgBatch::take_error(Job& job, const PgError& error) {
    switch (recovery_action(error.sqlstate)) {
        case RecoveryAction::retry:
            if (job.tries++ < retries_max) {
                todo_.push_back(std::move(job));
                return;
            }
            break;
        case RecoveryAction::run_singly:
            if (job.places.size() > 1) {
                for (const auto place : job.places)
                    todo_.push_back(Job{job.task, job.slot, job.with_request, {place}, job.tries, true});
                return;
            }
            break;
        case RecoveryAction::reconnect: wants_reconnect_ = true; break;
        case RecoveryAction::give_up: break;
    }
    fail(job, to_store_error(error));
}

void PgBatch::take_rows(const Job& job, const PgResult& rows) {
    switch (job.task) {
        case Task::claim:
        case Task::take: return take_claims(job, rows);
        case Task::find_existing: return take_existing(job, rows);
        case Task::complete:
        case Task::release:
        case Task::mark_unknown:
        case Task::renew:
        case Task::put_chunk: return take_changes(job, rows);
        case Task::verify: return take_verified(job, rows);
        case Task::lookup: return take_lookups(job, rows);
        case Task::get_chunk: return take_chunks(job, rows);
        case Task::delete_record: return take_deleted(job, rows);
        case Task::verify_deleted: return take_verified_deleted(job, rows);
        case Task::drop_old_chunks: return;
    }
}

/// Whether a statement that reads was made for generations that are no longer all: what it did not find may lie where
/// it did not look. Its operations begin again with what the generations are now.
bool PgBatch::snapshot_is_stale(const Job& job, const PgResult& rows) {
    constexpr int number_column = 0;  // the first one of every statement that reads
    if (PQntuples(rows.get()) > 0 && read_pg_number(rows, 0, number_column) == view_->partitions.number) return false;
    wants_view_ = true;
    for (const auto place : job.places) plan_again(place);
    return true;
}

void PgBatch::take_claims(const Job& job, const PgResult& rows) {
    const auto granted = job.task == Task::claim ? ClaimDecision::fresh : ClaimDecision::take_over;
    const auto unmatched = match_rows(*batch_, job.places, rows, claim_column::id, [&](std::size_t place, int row) {
        results_[place] = ClaimOutcome(read_claimed(rows, row, granted));
        if (granted != ClaimDecision::fresh) plan(Task::drop_old_chunks, view_->partitions.current, place);
    });
    for (const auto place : unmatched) plan(Task::find_existing, view_->partitions.current, place);
}

void PgBatch::take_existing(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    const auto unmatched = match_rows(*batch_, job.places, rows, record_column::id,
                                      [&](std::size_t place, int row) { resolve_claim(place, rows, row); });
    for (const auto place : unmatched) plan_again(place);
}

/// A claim meets the record in `row`.
void PgBatch::resolve_claim(std::size_t place, const PgResult& rows, int row) {
    const auto& claim = std::get<Claim>((*batch_)[place]);
    const auto [stored, slot, now_ms] = read_record_row(rows, row);
    switch (decide_claim(&stored, claim, encode_fingerprint(claim.fingerprint), now_ms)) {
        case ClaimDecision::fresh: break;
        case ClaimDecision::repeat: results_[place] = ClaimOutcome(claimed_of(ClaimDecision::repeat, stored)); break;
        case ClaimDecision::existing: {
            auto record = read_record(rows, row, stored, effective_state(stored, now_ms).value_or(stored.state));
            results_[place] =
                record ? OperationResult(ClaimOutcome(std::move(*record))) : OperationResult(record.error());
            break;
        }
        case ClaimDecision::after_expiry:
        case ClaimDecision::take_over: replan(Task::take, slot, place); break;
    }
}

void PgBatch::take_changes(const Job& job, const PgResult& rows) {
    const auto unmatched = match_rows(*batch_, job.places, rows, 0,
                                      [&](std::size_t place, int) { results_[place] = WriteResult::applied; });
    for (const auto place : unmatched) plan(Task::verify, view_->partitions.current, place);
}

void PgBatch::take_verified(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    const auto unmatched = match_rows(*batch_, job.places, rows, verify_column::id, [&](std::size_t place, int row) {
        StoredRecord stored;
        stored.owner = read_pg_owner(rows, row, verify_column::owner);
        stored.attempt = static_cast<std::uint32_t>(read_pg_number(rows, row, verify_column::attempt));
        stored.state = static_cast<core::State>(read_pg_number(rows, row, verify_column::state));
        stored.reason = pg_bytes(rows, row, verify_column::reason);
        stored.upstream_committed = read_pg_bool(rows, row, verify_column::upstream_committed);
        const auto step = std::visit(TransitionFor{&stored}, (*batch_)[place]);
        if (step == Transition::write) {
            // It lies in another generation than the one that was tried, or came there just now.
            replan(task_of((*batch_)[place]), static_cast<PartitionId>(read_pg_number(rows, row, verify_column::slot)),
                   place);
        } else {
            results_[place] = write_result(step);
        }
    });
    for (const auto place : unmatched) {
        const auto step = std::visit(TransitionFor{nullptr}, (*batch_)[place]);
        results_[place] = write_result(step);
    }
}

void PgBatch::take_lookups(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    for (const auto place : job.places) results_[place] = std::optional<Record>();
    match_rows(*batch_, job.places, rows, record_column::id, [&](std::size_t place, int row) {
        const auto [stored, slot, now_ms] = read_record_row(rows, row);
        const auto state = effective_state(stored, now_ms);
        if (!state) return;
        auto record = read_record(rows, row, stored, *state);
        results_[place] =
            record ? OperationResult(std::optional<Record>(std::move(*record))) : OperationResult(record.error());
    });
}

void PgBatch::take_chunks(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    for (const auto place : job.places) results_[place] = std::optional<std::string>();
    match_rows(*batch_, job.places, rows, chunk_column::id, [&](std::size_t place, int row) {
        results_[place] = std::optional<std::string>(pg_bytes(rows, row, chunk_column::bytes));
    });
}

/// A record that was carried from one generation to another in just that moment was not seen in either: hence the
/// second look.
void PgBatch::take_deleted(const Job& job, const PgResult& rows) {
    const auto verify = [this](std::size_t place) { plan(Task::verify_deleted, view_->partitions.current, place); };
    const auto unmatched = match_rows(*batch_, job.places, rows, delete_column::id, [&](std::size_t place, int row) {
        if (pg_is_null(rows, row, delete_column::at)) {
            results_[place] = WriteResult::stale;  // its request is still to be sent
            return;
        }
        deleted_at_[place] = read_pg_ms(rows, row, delete_column::at);
        verify(place);
    });
    for (const auto place : unmatched) verify(place);
}

void PgBatch::take_verified_deleted(const Job& job, const PgResult& rows) {
    if (snapshot_is_stale(job, rows)) return;
    const auto unmatched = match_rows(*batch_, job.places, rows, record_column::id, [&](std::size_t place, int row) {
        const auto [stored, slot, now_ms] = read_record_row(rows, row);
        const auto step = transition_for(std::get<Delete>((*batch_)[place]), &stored, now_ms);
        const bool noted = deleted_at_[place] != 0;
        if (noted && stored.created_ms >= deleted_at_[place]) {
            results_[place] = WriteResult::applied;  // a new life that began after the old one was taken away
        } else if (step == Transition::stale) {
            results_[place] = WriteResult::stale;
        } else {
            plan_again(place);
        }
    });
    for (const auto place : unmatched) {
        if (deleted_at_[place] != 0) {
            results_[place] = WriteResult::applied;
        } else {
            plan_again(place);  // it ran then, and is gone now
        }
    }
}

void PgBatch::give_up(const StoreError& fault) {
    for (const auto& job : sent_) fail(job, fault);
    for (const auto& job : todo_) {
        auto certain = fault;
        if (job.task != Task::verify && job.task != Task::verify_deleted)
            certain.certainty = StoreError::Certainty::not_applied;
        fail(job, certain);
    }
    sent_.clear();
    todo_.clear();
}

void PgBatch::fail(const Job& job, StoreError fault) {
    switch (job.task) {
        case Task::drop_old_chunks: return;  // the claim itself is durable, and removal will find what is left
        case Task::lookup:
        case Task::get_chunk:
        case Task::find_existing: fault.certainty = StoreError::Certainty::not_applied; break;
        case Task::claim:
        case Task::take:
        case Task::complete:
        case Task::release:
        case Task::mark_unknown:
        case Task::renew:
        case Task::put_chunk:
        case Task::delete_record:
        case Task::verify_deleted:
        case Task::verify: break;
    }
    for (const auto place : job.places) results_[place] = fault;
}

/// Claims and completions come in every batch of a busy proxy: together they cost one commit instead of two. They are
/// sent in one order always, so that two instances do not wait for each other.
bool PgBatch::shares_commit(const Job& job) {
    return (job.task == Task::claim || job.task == Task::complete) && job.tries == 0 && !job.alone;
}

std::vector<PgQuery> PgBatch::next_round() {
    sent_ = std::exchange(todo_, {});
    const auto place_of = [](const Job& job) { return std::tuple(job.task, job.slot, job.with_request); };
    const auto in_order = [&](const Job& left, const Job& right) {
        return shares_commit(left) && (!shares_commit(right) || place_of(left) < place_of(right));
    };
    std::stable_sort(sent_.begin(), sent_.end(), in_order);
    std::vector<PgQuery> queries;
    queries.reserve(sent_.size());
    for (const auto& job : sent_) {
        queries.push_back(query_of(job));
        queries.back().joins = queries.size() > 1 && shares_commit(job);
    }
    return queries;
}

template <class Op>
std::vector<const Op*> PgBatch::operations_of(const Job& job) const {
    std::vector<const Op*> operations;
    operations.reserve(job.places.size());
    for (const auto place : job.places) operations.push_back(&std::get<Op>((*batch_)[place]));
    return operations;
}

std::vector<RecordId> PgBatch::ids_of(const Job& job) const {
    std::vector<RecordId> ids;
    ids.reserve(job.places.size());
    for (const auto place : job.places) ids.push_back(id_of((*batch_)[place]));
    return ids;
}

PgQuery PgBatch::query_of(const Job& job) const {
    const auto& all = *view_->statements;
    const auto& here = all.slots.at(job.slot);
    const auto number = view_->partitions.number;
    const bool keeps = job.with_request == WithRequest::yes;
    switch (job.task) {
        case Task::claim:
            return claim_query(keeps ? all.claim_with_request : all.claim, operations_of<Claim>(job), number,
                               job.with_request);
        case Task::take:
            return claim_query(keeps ? here.take_with_request : here.take, operations_of<Claim>(job), number,
                               job.with_request);
        case Task::complete:
            return complete_query(keeps ? here.complete_with_request : here.complete, operations_of<Complete>(job),
                                  number);
        case Task::release:
            return release_query(keeps ? here.release_with_request : here.release, operations_of<Release>(job));
        case Task::mark_unknown: return mark_unknown_query(here.mark_unknown, operations_of<MarkUnknown>(job), number);
        case Task::renew: return renew_query(here.renew, operations_of<Renew>(job), number);
        case Task::put_chunk: return put_chunk_query(here.put_chunk, operations_of<PutChunk>(job));
        case Task::get_chunk: return get_chunk_query(all.get_chunk, operations_of<GetChunk>(job));
        case Task::delete_record: return delete_record_query(all.delete_record, operations_of<Delete>(job), number);
        case Task::drop_old_chunks: return drop_old_chunks_query(all.drop_old_chunks, operations_of<Claim>(job));
        case Task::lookup:
        case Task::find_existing:
        case Task::verify_deleted: return ids_query(all.lookup, ids_of(job));
        case Task::verify: return ids_query(all.verify, ids_of(job));
    }
    return {};
}

}  // namespace oncegate::store
