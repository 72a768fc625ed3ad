// Changes of single records. An unknown record changes only in hands that hold it: the change claims it like a retry
// would, so that neither a retry nor a late answer can come in between and be undone.

#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <optional>
#include <utility>

#include "admin/api/audit.hpp"
#include "admin/records/handlers.hpp"
#include "admin/records/json.hpp"
#include "admin/records/lookup.hpp"
#include "admin/records/supplied_response.hpp"
#include "core/record/owner_token.hpp"
#include "core/record/retry_schedule.hpp"

namespace oncegate::admin {

namespace json = boost::json;
using core::Record;
using core::State;
using store::StoreError;
using store::WriteResult;

namespace {

/// Long enough for any store that answers at all. Were this process to die in the middle, the record would be unknown
/// again after it.
constexpr std::chrono::milliseconds change_lease{30'000};

End refused(int status, std::string_view outcome, std::string_view detail) {
    return {problem(status, detail), "refused: " + std::string(outcome)};
}

End failed(const StoreError& fault) { return {problem(fault), "failed: " + fault.detail}; }

End gone() { return refused(404, "not found", "There is no such record: its key is free."); }

End changed(const Record& record, std::string_view was, std::string_view now) {
    const json::object answer{{"id", base::to_hex(record.id)}, {"route", record.route}, {"was", was}, {"now", now}};
    return {json_answer(json::serialize(answer)), std::string(now)};
}

End moved_on() { return refused(409, "changed meanwhile", "The record has changed meanwhile. Look at it again."); }

/// Why a record in this state is not the one to be changed.
End stands(State state) {
    switch (state) {
        case State::in_flight:
            return refused(409, "is in_flight",
                           "A request with this key is running: wait for its end, or until its lease passes.");
        case State::completed:
            return refused(
                409, "is completed",
                "The record is completed, and its response stays. To release the record is to have the request "
                "executed again by the next retry.");
        case State::not_replayable:
            return refused(409, "is not_replayable",
                           "The request was executed, and its response was not kept. Release the record to have the "
                           "request executed again.");
        case State::tombstone:
            return refused(409, "is tombstone", "The record has expired; only its key is remembered.");
        case State::unknown: break;
    }
    return moved_on();
}

End is_another(std::string_view state) {
    const auto outcome = std::string("is ").append(state);
    return refused(409, outcome, "The record " + outcome + " by now, so nothing was done to it.");
}

/// What keeps a record from being released. What holds retries back is let go only by somebody who names its state
/// (`wanted`, which may be empty): whoever saw an unknown outcome and releases it a minute later must not take away the
/// answer that a colleague has recorded meanwhile. `is`: the record's state for people.
std::optional<End> objection_to_release(State state, std::string_view is, std::string_view wanted) {
    if (!wanted.empty() && wanted != is) return is_another(is);
    // Asking the store to take it away would take the answer that may have come by now.
    if (state == State::in_flight) return stands(state);
    if (!wanted.empty()) return std::nullopt;
    const std::string name_it = " Where that is what you want, name the state: \"" + std::string(is) + "\".";
    const auto executed_again = [&](std::string_view why) {
        return refused(409, "is " + std::string(is),
                       std::string(why) + ": released, the next retry would be executed again." + name_it);
    };
    switch (state) {
        case State::completed: return executed_again("The record is completed, and every retry gets its response");
        case State::not_replayable: return executed_again("The request was executed, and its response was not kept");
        case State::tombstone: return executed_again("The record has expired, and its key is remembered");
        case State::unknown:
        case State::in_flight: break;
    }
    if (is != in_flight) return std::nullopt;
    return refused(409, "its request will be sent again",
                   "The proxy keeps this request and sends it again by itself: released, it would be lost." + name_it);
}

/// Takes the unknown record `seen` over. The error says why it is not in our hands.
Task<Result<store::FencingToken, End>> take_over(store::Store& store, const Record& seen) {
    store::Claim claim;
    claim.id = seen.id;
    claim.owner = core::new_owner_token(std::chrono::system_clock::now());
    claim.route = seen.route;
    claim.fingerprint = seen.fingerprint;
    claim.trace = seen.trace;
    claim.lease = change_lease;
    claim.ttl = std::max(change_lease, std::chrono::milliseconds(seen.expires_ms - seen.created_ms));
    claim.refuse_tombstone = true;
    claim.take_over_unknown = true;
    store::FencingToken hold;
    hold.id = seen.id;
    hold.owner = claim.owner;
    hold.keeps_request = true;
    const auto outcome = co_await store.claim(std::move(claim));
    if (outcome.has_error()) {
        // It may have been carried out.
        hold.attempt = 0;
        store::MarkUnknown unknown{hold, seen.reason, store::fencing_token(seen)};
        if (outcome.error().certainty == StoreError::Certainty::uncertain)
            co_await store.mark_unknown(std::move(unknown));
        co_return failed(outcome.error());
    }
    if (const auto* standing = std::get_if<Record>(&*outcome)) co_return stands(standing->state);
    const auto& claimed = std::get<store::Claimed>(*outcome);
    hold.attempt = claimed.attempt;
    hold.created_ms = claimed.created_ms;
    if (claimed.took_over && claimed.created_ms == seen.created_ms) co_return hold;
    // The record had gone. What was claimed instead goes back to what it was: free, or another life's unknown outcome.
    if (claimed.took_over) {
        store::MarkUnknown unknown{hold, seen.reason};
        co_await store.mark_unknown(std::move(unknown));
        co_return moved_on();
    }
    const store::Release undone{hold};
    co_await store.release(undone);
    co_return gone();
}

struct Found {
    Record record;
    std::string_view is;  ///< its state for people
    bool perhaps_executed = false;
};

/// By value: the record is moved on.
Task<Result<Found, End>> with_state(store::Store& store, Record record) {
    const auto beside = co_await look_beside(store, record, Shown::in_a_list);
    if (beside.has_error()) co_return failed(beside.error());
    const auto is = state_of(record, *beside);
    co_return Found{std::move(record), is, is_perhaps_executed(*beside)};
}

/// The record, or how the change ends for want of it.
Task<Result<Found, End>> find(store::Store& store, core::RecordId id) {
    const store::Lookup lookup{id};
    auto seen = co_await store.lookup(lookup);
    if (seen.has_error()) co_return failed(seen.error());
    if (!*seen) co_return gone();
    auto found = with_state(store, std::move(**seen));
    co_return co_await std::move(found);
}

/// `was`: the record's state for people, before the change.
End end_of(const store::StoreResult<WriteResult>& outcome, const Record& record, std::string_view was,
           std::string_view now) {
    if (outcome.has_error()) return failed(outcome.error());
    return *outcome == WriteResult::applied ? changed(record, was, now) : moved_on();
}

/// A finished record.
Task<End> take_away(store::Store& store, const Record& seen, const Deed& deed) {
    store::Delete withdrawal{seen.id, deed.reason};
    const auto outcome = co_await store.delete_record(std::move(withdrawal));
    if (outcome.has_value() && *outcome == WriteResult::stale) co_return stands(State::in_flight);
    co_return end_of(outcome, seen, word(seen.state), "released");
}

/// `wanted`: the state that the caller believes it to be in, or nothing.
Task<End> try_release(store::Store& store, core::RecordId id, Deed& deed, std::string_view wanted) {
    const store::Lookup lookup{id};
    auto read = co_await store.lookup(lookup);
    if (read.has_error()) {
        // What cannot be read is never executed again, unless somebody takes it away here.
        if (read.error().kind != StoreError::Kind::unreadable) co_return failed(read.error());
        Record unseen;
        unseen.id = id;
        unseen.state = State::completed;
        auto objection = objection_to_release(unseen.state, word(unseen.state), wanted);
        if (objection) co_return std::move(*objection);
        co_return co_await take_away(store, unseen, deed);
    }
    if (!*read) co_return gone();
    deed.route = (*read)->route;
    auto looking = with_state(store, std::move(**read));
    const auto found = co_await std::move(looking);
    if (found.has_error()) co_return found.error();
    const auto& seen = found->record;
    const auto is = found->is;
    auto objection = objection_to_release(seen.state, is, wanted);
    if (objection) co_return std::move(*objection);
    if (seen.state != State::unknown) co_return co_await take_away(store, seen, deed);
    const auto ours = co_await take_over(store, seen);
    if (ours.has_error()) co_return ours.error();
    const store::Release ending{*ours};
    const auto outcome = co_await store.release(ending);
    co_return end_of(outcome, seen, is, "released");
}

Task<End> try_resolve(store::Store& store, core::RecordId id, Deed& deed, Stated stated) {
    const auto found = co_await find(store, id);
    if (found.has_error()) co_return found.error();
    const auto& seen = found->record;
    const auto is = found->is;
    deed.route = seen.route;
    if (seen.state != State::unknown) co_return stands(seen.state);
    const auto ours = co_await take_over(store, seen);
    if (ours.has_error()) co_return ours.error();
    store::Complete completion;
    completion.hold = *ours;
    completion.response = std::move(stated.response);
    completion.reason = "resolved by an operator: " + deed.reason;
    const auto outcome = co_await store.complete(std::move(completion));
    if (outcome.has_error()) {
        store::MarkUnknown unknown{*ours, seen.reason, store::fencing_token(seen)};
        co_await store.mark_unknown(std::move(unknown));  // changes nothing where it was completed after all
    }
    co_return end_of(outcome, seen, is, "completed");
}

/// Whether the policy in force lets a request be sent again that may have been executed. A route that is not there
/// promises nothing, and the one that takes its place may.
bool repeats(const config::Config& config, const std::string& route) {
    const auto* found = find_keyed_route(config, route);
    return found != nullptr && !core::sends_once(*found->policy);
}

enum class Insisting : std::uint8_t { no, yes };

Task<End> try_redeliver(const Call& call, core::RecordId id, Deed& deed, Insisting insisting) {
    auto& store = call.services.store;
    const auto found = co_await find(store, id);
    if (found.has_error()) co_return found.error();
    const auto& seen = found->record;
    const auto is = found->is;
    deed.route = seen.route;
    if (seen.state != State::unknown) co_return stands(seen.state);
    const bool needs_a_word = found->perhaps_executed && !repeats(*call.services.status.config(), seen.route);
    if (needs_a_word && insisting == Insisting::no) {
        co_return refused(409, "perhaps executed",
                          "The last attempt of this request may have been executed, and its route repeats nothing "
                          "(unknown_outcome: hold). Ask the service. Where it was not done, say so and it is sent "
                          "again: \"perhaps_executed\": true, or --perhaps-executed.");
    }
    store::Reschedule postponement;
    postponement.id = id;
    postponement.created_ms = seen.created_ms;
    postponement.after = std::chrono::milliseconds(0);
    postponement.reason = "an operator asked for it: " + deed.reason;
    postponement.tries = store::Reschedule::Tries::begin_anew;
    const auto outcome = co_await store.execute(std::move(postponement));
    if (outcome.has_value() && *outcome == WriteResult::stale) {
        co_return refused(409, "no request is kept",
                          "No request is kept beside this record: only its client can send it again.");
    }
    co_return end_of(outcome, seen, is, "due");
}

}  // namespace

Task<Answer> release_record(const Call& call) {
    constexpr std::size_t state_bytes_max = 20;
    const auto id = co_await named_record(call);
    if (id.has_error()) co_return id.error();
    Members members(call.body);
    auto deed = read_deed("release", *id, call, members);
    const auto state = members.text("state", state_bytes_max);
    if (!state.empty() && states_called(state).empty())
        members.complain("\"state\" must be one of " + std::string(state_words) + ".");
    if (auto fault = members.fault()) co_return std::move(*fault);
    auto end = co_await try_release(call.services.store, *id, deed, state);
    co_return ended(call, deed, std::move(end));
}

Task<Answer> resolve_record(const Call& call) {
    const auto id = co_await named_record(call);
    if (id.has_error()) co_return id.error();
    Members members(call.body);
    auto deed = read_deed("resolve", *id, call, members);
    auto stated = read_response(members);
    if (auto fault = members.fault()) co_return std::move(*fault);
    auto end = co_await try_resolve(call.services.store, *id, deed, std::move(stated));
    co_return ended(call, deed, std::move(end));
}

Task<Answer> redeliver_record(const Call& call) {
    const auto id = co_await named_record(call);
    if (id.has_error()) co_return id.error();
    Members members(call.body);
    auto deed = read_deed("redeliver", *id, call, members);
    const auto* insisting = members.take("perhaps_executed");
    if (insisting != nullptr && !insisting->is_bool()) members.complain("\"perhaps_executed\" must be true or false.");
    if (auto fault = members.fault()) co_return std::move(*fault);
    const bool insists = insisting != nullptr && insisting->get_bool();
    auto end = co_await try_redeliver(call, *id, deed, insists ? Insisting::yes : Insisting::no);
    co_return ended(call, deed, std::move(end));
}

}  // namespace oncegate::admin
