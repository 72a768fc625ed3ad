#include "store/postgres/batch.hpp"

#include <algorithm>
#include <tuple>
#include <unordered_map>
#include <utility>

#include "store/batch_plan.hpp"
#include "store/postgres/sql/rows.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

/// An operation whose record vanished, came or moved between the statement that met it and the one that read it starts
/// over. Each time takes a change by somebody else in just that moment; a turn of the generations is one.
constexpr unsigned rounds_max = 32;

/// How often a statement that met a deadlock or a serialisation conflict is sent again.
constexpr unsigned retries_max = 1;

using PlaceOf = std::unordered_map<RecordId, std::size_t, core::RecordIdHash>;

PlaceOf places_by_id(const Batch& batch, const std::vector<std::size_t>& places) {
    PlaceOf by_id;
    by_id.reserve(places.size());
    for (const auto place : places) by_id.emplace(id_of(batch[place]), place);
    return by_id;
}

/// Moves a place out of those that have no row; nothing when the row is none of ours.
std::optional<std::size_t> take_place(PlaceOf& by_id, const RecordId& id) {
    const auto found = by_id.find(id);
    if (found == by_id.end()) return std::nullopt;
    const auto place = found->second;
    by_id.erase(found);
    return place;
}

std::vector<std::size_t> rest_of(const PlaceOf& by_id) {
    std::vector<std::size_t> places;
    places.reserve(by_id.size());
    for (const auto& [id, place] : by_id) places.push_back(place);
    return places;
}

StoreError without_effect(StoreError::Kind kind, std::string detail) {
    return StoreError{kind, StoreError::Certainty::not_applied, std::move(detail)};
}

/// Whether a request is kept beside the record.
struct BesideOf {
    Beside operator()(const Claim& operation) const { return operation.request ? Beside::request : Beside::nothing; }
    Beside operator()(const Complete& operation) const { return of(operation.hold); }
    Beside operator()(const Release& operation) const { return of(operation.hold); }
    template <class Other>
    Beside operator()(const Other&) const {
        return Beside::nothing;
    }
    static Beside of(const FencingToken& hold) { return hold.keeps_request ? Beside::request : Beside::nothing; }
};

/// What a change that changed nothing means, given the row that is there now.
struct StepOfChange {
    const StoredRecord* row;

    template <class OwnersChange>
    Step operator()(const OwnersChange& operation) const {
        return step_of(operation, row);
    }
    Step operator()(const Claim&) const { return Step::stale; }
    Step operator()(const Lookup&) const { return Step::stale; }
    Step operator()(const GetChunk&) const { return Step::stale; }
    Step operator()(const Delete&) const { return Step::stale; }
};

}  // namespace

PgBatch::PgBatch(const Batch& batch, std::shared_ptr<const PgView> view, PgClaimOrder order)
    : batch_(&batch),
      view_(std::move(view)),
      results_(batch.size()),
      rounds_(batch.size(), 0),
      withdrawn_at_(batch.size(), 0) {
    for (std::size_t place = 0; place < batch.size(); ++place) {
        const auto task = task_of(batch[place]);
        const bool looks = task == Task::claim && order == PgClaimOrder::look_first;
        plan(looks ? Task::find_standing : task, view_->generations.current, place);
    }
}

void PgBatch::use(std::shared_ptr<const PgView> view) {
    view_ = std::move(view);
    wants_view_ = false;
    // What was planned for a slot that is no longer there, or by texts of before, begins where new records are.
    for (const auto& job : std::exchange(todo_, {}))
        for (const auto place : job.places) plan(job.task, view_->generations.current, place);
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
        Task operator()(const Delete&) const { return Task::withdraw; }
    };
    return std::visit(TaskOf{}, operation);
}

void PgBatch::plan(Task task, PgSlot slot, std::size_t place) {
    const auto beside = std::visit(BesideOf{}, (*batch_)[place]);
    const auto same = [&](const Job& job) {
        return job.task == task && job.slot == slot && job.beside == beside && job.tries == 0 && !job.alone;
    };
    auto job = std::find_if(todo_.begin(), todo_.end(), same);
    if (job == todo_.end()) job = todo_.insert(todo_.end(), Job{task, slot, beside, {}, 0, false});
    job->places.push_back(place);
}

/// The operation from its beginning, unless it has begun too often.
void PgBatch::plan_again(std::size_t place) {
    if (++rounds_[place] <= rounds_max) {
        plan(task_of((*batch_)[place]), view_->generations.current, place);
    } else {
        results_[place] =
            without_effect(StoreError::Kind::overloaded, "the record came, went or moved too often to be worked on");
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
        fail(job, without_effect(StoreError::Kind::refused, "the database gave no rows"));
    }
}

void PgBatch::take_error(Job& job, const PgError& error) {
    switch (remedy_of(error.sqlstate)) {
        case PgRemedy::retry:
            if (job.tries++ < retries_max) {
                todo_.push_back(std::move(job));
                return;
            }
            break;
        case PgRemedy::run_singly:
            if (job.places.size() > 1) {
                for (const auto place : job.places)
                    todo_.push_back(Job{job.task, job.slot, job.beside, {place}, job.tries, true});
                return;
            }
            break;
        case PgRemedy::reconnect: wants_reconnect_ = true; break;
        case PgRemedy::give_up: break;
    }
    fail(job, fault_of(error));
}

void PgBatch::take_rows(const Job& job, const PgResult& rows) {
    switch (job.task) {
        case Task::claim:
        case Task::take: return take_claims(job, rows);
        case Task::find_standing: return take_standing(job, rows);
        case Task::complete:
        case Task::release:
        case Task::mark_unknown:
        case Task::renew:
        case Task::put_chunk: return take_changes(job, rows);
        case Task::verify: return take_verified(job, rows);
        case Task::lookup: return take_lookups(job, rows);
        case Task::get_chunk: return take_chunks(job, rows);
        case Task::withdraw: return take_withdrawn(job, rows);
        case Task::verify_withdrawn: return take_verified_withdrawn(job, rows);
        case Task::drop_old_pieces: return;
    }
}

/// Whether a statement that reads was made for generations that are no longer all: what it did not find may lie where
/// it did not look. Its operations begin again with what the generations are now.
bool PgBatch::looked_elsewhere(const Job& job, const PgResult& rows) {
    constexpr int number_column = 0;  // the first one of every statement that reads
    if (PQntuples(rows.get()) > 0 && read_pg_number(rows, 0, number_column) == view_->generations.number) return false;
    wants_view_ = true;
    for (const auto place : job.places) plan_again(place);
    return true;
}

void PgBatch::take_claims(const Job& job, const PgResult& rows) {
    auto waiting = places_by_id(*batch_, job.places);
    const auto granted = job.task == Task::claim ? Grant::fresh : Grant::take_over;
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        const auto place = take_place(waiting, read_pg_id(rows, row, claim_column::id));
        if (!place) continue;
        results_[*place] = ClaimOutcome(read_claimed(rows, row, granted));
        if (granted != Grant::fresh) plan(Task::drop_old_pieces, view_->generations.current, *place);
    }
    for (const auto place : rest_of(waiting)) plan(Task::find_standing, view_->generations.current, place);
}

void PgBatch::take_standing(const Job& job, const PgResult& rows) {
    if (looked_elsewhere(job, rows)) return;
    auto waiting = places_by_id(*batch_, job.places);
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        if (pg_is_null(rows, row, record_column::id)) continue;
        if (const auto place = take_place(waiting, read_pg_id(rows, row, record_column::id))) meet(*place, rows, row);
    }
    for (const auto place : rest_of(waiting)) plan_again(place);
}

/// A claim meets the record in `row`.
void PgBatch::meet(std::size_t place, const PgResult& rows, int row) {
    const auto& claim = std::get<Claim>((*batch_)[place]);
    const auto [stored, slot, now_ms] = read_record_row(rows, row);
    switch (grant(&stored, claim, encode_fingerprint(claim.fingerprint), now_ms)) {
        case Grant::fresh: break;
        case Grant::repeat: results_[place] = ClaimOutcome(claimed_of(Grant::repeat, stored)); break;
        case Grant::standing: {
            auto record = read_record(rows, row, stored, judge(stored, now_ms).value_or(stored.state));
            results_[place] =
                record ? OperationResult(ClaimOutcome(std::move(*record))) : OperationResult(record.error());
            break;
        }
        case Grant::after_expiry:
        case Grant::take_over:
            if (++rounds_[place] <= rounds_max) {
                plan(Task::take, slot, place);
            } else {
                plan_again(place);
            }
            break;
    }
}

void PgBatch::take_changes(const Job& job, const PgResult& rows) {
    auto waiting = places_by_id(*batch_, job.places);
    for (int row = 0; row < PQntuples(rows.get()); ++row)
        if (const auto place = take_place(waiting, read_pg_id(rows, row, 0))) results_[*place] = WriteResult::applied;
    for (const auto place : rest_of(waiting)) plan(Task::verify, view_->generations.current, place);
}

void PgBatch::take_verified(const Job& job, const PgResult& rows) {
    if (looked_elsewhere(job, rows)) return;
    auto waiting = places_by_id(*batch_, job.places);
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        if (pg_is_null(rows, row, verify_column::id)) continue;
        const auto place = take_place(waiting, read_pg_id(rows, row, verify_column::id));
        if (!place) continue;
        StoredRecord stored;
        stored.owner = read_pg_owner(rows, row, verify_column::owner);
        stored.attempt = static_cast<std::uint32_t>(read_pg_number(rows, row, verify_column::attempt));
        stored.state = static_cast<core::State>(read_pg_number(rows, row, verify_column::state));
        stored.reason = pg_bytes(rows, row, verify_column::reason);
        stored.upstream_committed = read_pg_bool(rows, row, verify_column::upstream_committed);
        const auto step = std::visit(StepOfChange{&stored}, (*batch_)[*place]);
        if (step == Step::write) {
            // It lies in another generation than the one that was tried, or came there just now.
            if (++rounds_[*place] <= rounds_max) {
                plan(task_of((*batch_)[*place]), static_cast<PgSlot>(read_pg_number(rows, row, verify_column::slot)),
                     *place);
            } else {
                plan_again(*place);
            }
        } else {
            results_[*place] = change_of(step);
        }
    }
    for (const auto place : rest_of(waiting)) {
        const auto step = std::visit(StepOfChange{nullptr}, (*batch_)[place]);
        results_[place] = change_of(step);
    }
}

void PgBatch::take_lookups(const Job& job, const PgResult& rows) {
    if (looked_elsewhere(job, rows)) return;
    for (const auto place : job.places) results_[place] = std::optional<Record>();
    auto waiting = places_by_id(*batch_, job.places);
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        if (pg_is_null(rows, row, record_column::id)) continue;
        const auto place = take_place(waiting, read_pg_id(rows, row, record_column::id));
        if (!place) continue;
        const auto [stored, slot, now_ms] = read_record_row(rows, row);
        const auto state = judge(stored, now_ms);
        if (!state) continue;
        auto record = read_record(rows, row, stored, *state);
        results_[*place] =
            record ? OperationResult(std::optional<Record>(std::move(*record))) : OperationResult(record.error());
    }
}

void PgBatch::take_chunks(const Job& job, const PgResult& rows) {
    if (looked_elsewhere(job, rows)) return;
    for (const auto place : job.places) results_[place] = std::optional<std::string>();
    auto waiting = places_by_id(*batch_, job.places);
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        if (pg_is_null(rows, row, chunk_column::id)) continue;
        if (const auto place = take_place(waiting, read_pg_id(rows, row, chunk_column::id)))
            results_[*place] = std::optional<std::string>(pg_bytes(rows, row, chunk_column::bytes));
    }
}

/// A record that was carried from one generation to another in just that moment was not seen in either: hence the
/// second look.
void PgBatch::take_withdrawn(const Job& job, const PgResult& rows) {
    auto waiting = places_by_id(*batch_, job.places);
    const auto verify = [this](std::size_t place) { plan(Task::verify_withdrawn, view_->generations.current, place); };
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        const auto place = take_place(waiting, read_pg_id(rows, row, withdraw_column::id));
        if (!place) continue;
        if (pg_is_null(rows, row, withdraw_column::at)) {
            results_[*place] = WriteResult::stale;  // its request is still to be sent
            continue;
        }
        withdrawn_at_[*place] = read_pg_ms(rows, row, withdraw_column::at);
        verify(*place);
    }
    for (const auto place : rest_of(waiting)) verify(place);
}

void PgBatch::take_verified_withdrawn(const Job& job, const PgResult& rows) {
    if (looked_elsewhere(job, rows)) return;
    auto waiting = places_by_id(*batch_, job.places);
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        if (pg_is_null(rows, row, record_column::id)) continue;
        const auto place = take_place(waiting, read_pg_id(rows, row, record_column::id));
        if (!place) continue;
        const auto [stored, slot, now_ms] = read_record_row(rows, row);
        const auto step = step_of(std::get<Delete>((*batch_)[*place]), &stored, now_ms);
        const bool noted = withdrawn_at_[*place] != 0;
        if (noted && stored.created_ms >= withdrawn_at_[*place]) {
            results_[*place] = WriteResult::applied;  // a new life that began after the old one was taken away
        } else if (step == Step::stale) {
            results_[*place] = WriteResult::stale;
        } else {
            plan_again(*place);
        }
    }
    for (const auto place : rest_of(waiting)) {
        if (withdrawn_at_[place] != 0) {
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
        if (job.task != Task::verify && job.task != Task::verify_withdrawn)
            certain.certainty = StoreError::Certainty::not_applied;
        fail(job, certain);
    }
    sent_.clear();
    todo_.clear();
}

void PgBatch::fail(const Job& job, StoreError fault) {
    switch (job.task) {
        case Task::drop_old_pieces: return;  // the claim itself is durable, and removal will find what is left
        case Task::lookup:
        case Task::get_chunk:
        case Task::find_standing: fault.certainty = StoreError::Certainty::not_applied; break;
        case Task::claim:
        case Task::take:
        case Task::complete:
        case Task::release:
        case Task::mark_unknown:
        case Task::renew:
        case Task::put_chunk:
        case Task::withdraw:
        case Task::verify_withdrawn:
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
    const auto place_of = [](const Job& job) { return std::tuple(job.task, job.slot, job.beside); };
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
    const auto number = view_->generations.number;
    const bool keeps = job.beside == Beside::request;
    switch (job.task) {
        case Task::claim:
            return claim_query(keeps ? all.claim_with_request : all.claim, operations_of<Claim>(job), number,
                               job.beside);
        case Task::take:
            return claim_query(keeps ? here.take_with_request : here.take, operations_of<Claim>(job), number,
                               job.beside);
        case Task::complete:
            return complete_query(keeps ? here.complete_with_request : here.complete, operations_of<Complete>(job),
                                  number);
        case Task::release:
            return release_query(keeps ? here.release_with_request : here.release, operations_of<Release>(job));
        case Task::mark_unknown: return mark_unknown_query(here.mark_unknown, operations_of<MarkUnknown>(job), number);
        case Task::renew: return renew_query(here.renew, operations_of<Renew>(job), number);
        case Task::put_chunk: return put_chunk_query(here.put_chunk, operations_of<PutChunk>(job));
        case Task::get_chunk: return get_chunk_query(all.get_chunk, operations_of<GetChunk>(job));
        case Task::withdraw: return withdraw_query(all.withdraw, operations_of<Delete>(job), number);
        case Task::drop_old_pieces: return drop_old_pieces_query(all.drop_old_pieces, operations_of<Claim>(job));
        case Task::lookup:
        case Task::find_standing:
        case Task::verify_withdrawn: return ids_query(all.lookup, ids_of(job));
        case Task::verify: return ids_query(all.verify, ids_of(job));
    }
    return {};
}

}  // namespace oncegate::store
