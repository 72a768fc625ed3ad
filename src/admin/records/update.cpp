#include "admin/records/update.hpp"

#include <boost/json/object.hpp>
#include <chrono>
#include <utility>

#include <fmt/format.h>
#include <optional>
#include "admin/api/audit.hpp"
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

AuditResult refused(int status, std::string_view outcome, std::string_view detail) {
    return {problem(status, detail), fmt::format("refused: {}", outcome)};
}

AuditResult failed(const StoreError& error) { return {problem(error), "failed: " + error.detail}; }

AuditResult not_found() { return refused(404, "not found", "There is no such record: its key is free."); }

AuditResult superseded() {
    return refused(409, "changed meanwhile", "The record has changed meanwhile. Look at it again.");
}

/// Why a record in this state is not the one to be changed.
AuditResult state_conflict(State state) {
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
    return superseded();
}

/// Checks that a record may be released. `name` is its state as the API shows it. The operator must pass that state as
/// `expected` to release a finished record, so that a stale view cannot delete a response that was recorded since.
Result<void, AuditResult> validate_release(State state, std::string_view name, std::string_view expected) {
    const auto outcome = fmt::format("is {}", name);
    if (!expected.empty() && expected != name)
        return refused(409, outcome, fmt::format("The record is {} by now, so nothing was done to it.", name));
    // The attempt may have completed since the lookup, and a delete would then remove its response.
    if (state == State::in_flight) return state_conflict(state);
    if (!expected.empty()) return {};
    const auto hint = fmt::format(" Where that is what you want, name the state: \"{}\".", name);
    const auto executed_again = [&](std::string_view why) {
        return refused(409, outcome, fmt::format("{}: released, the next retry would be executed again.{}", why, hint));
    };
    switch (state) {
        case State::completed: return executed_again("The record is completed, and every retry gets its response");
        case State::not_replayable: return executed_again("The request was executed, and its response was not kept");
        case State::tombstone: return executed_again("The record has expired, and its key is remembered");
        case State::unknown:
        case State::in_flight: break;
    }
    if (name != in_flight) return {};
    return refused(409, "its request will be sent again",
                   "The proxy keeps this request and sends it again by itself: released, it would be lost." + hint);
}

/// Claims the unknown record `seen` as a retry would, so that no retry or late response can race with the change.
Task<Result<store::FencingToken, AuditResult>> take_over(store::Store& store, const Record& seen) {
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
    store::FencingToken token;
    token.id = seen.id;
    token.owner = claim.owner;
    token.stores_request = true;
    const auto outcome = co_await store.claim(std::move(claim));
    if (outcome.has_error()) {
        // It may have been carried out.
        token.attempt = 0;
        store::MarkUnknown unknown{token, seen.reason, store::fencing_token(seen)};
        if (outcome.error().certainty == StoreError::Certainty::uncertain)
            co_await store.mark_unknown(std::move(unknown));
        co_return failed(outcome.error());
    }
    if (const auto* existing = std::get_if<Record>(&*outcome)) co_return state_conflict(existing->state);
    const auto& claimed = std::get<store::Claimed>(*outcome);
    token.attempt = claimed.attempt;
    token.created_ms = claimed.created_ms;
    if (claimed.took_over && claimed.created_ms == seen.created_ms) co_return token;
    // The record had gone. What was claimed instead goes back to what it was: free, or another life's unknown outcome.
    if (claimed.took_over) {
        store::MarkUnknown unknown{token, seen.reason};
        co_await store.mark_unknown(std::move(unknown));
        co_return superseded();
    }
    const store::Release undone{token};
    co_await store.release(undone);
    co_return not_found();
}

/// The record that a request changes.
struct Target {
    Record record;
    std::string_view state;  ///< as the API shows it, before the change
    bool maybe_executed = false;
};

Task<Result<Target, AuditResult>> load_target(store::Store& store, core::RecordId id, AuditEvent& event) {
    const store::Lookup lookup{id};
    auto found = co_await store.lookup(lookup);
    if (found.has_error()) {
        if (found.error().kind != StoreError::Kind::unreadable || event.action != "release")
            co_return failed(found.error());
        // Only a release can free the key of an unreadable record, so it treats that record as completed.
        Record unreadable;
        unreadable.id = id;
        unreadable.state = State::completed;
        found = std::optional(std::move(unreadable));
    }
    if (!*found) co_return not_found();
    const Record& record = **found;
    event.route = record.route;
    const auto details = co_await load_details(store, record, Detail::summary);
    if (details.has_error()) co_return failed(details.error());
    co_return Target{record, state_of(record, *details), is_maybe_executed(*details)};
}

AuditResult audit_result(const store::StoreResult<WriteResult>& outcome, const Target& target, std::string_view now) {
    if (outcome.has_error()) return failed(outcome.error());
    if (*outcome != WriteResult::applied) return superseded();
    const json::object body{
        {"id", base::to_hex(target.record.id)}, {"route", target.record.route}, {"was", target.state}, {"now", now}};
    return {json_response(body), std::string(now)};
}

std::string read_expected_state(JsonBody& body) {
    constexpr std::size_t state_bytes_max = 20;
    auto state = body.text("state", state_bytes_max);
    if (!state.empty() && stored_states(state).empty())
        body.add_error(fmt::format("\"state\" must be one of {}.", state_names));
    return state;
}

Task<AuditResult> try_release(const Services& services, const Target& target, const AuditEvent& event,
                              const std::string& expected) {
    const auto& seen = target.record;
    if (const auto valid = validate_release(seen.state, target.state, expected); !valid) co_return valid.error();
    if (seen.state != State::unknown) {
        store::Delete deletion{seen.id, event.reason};
        const auto deleted = co_await services.store.delete_record(std::move(deletion));
        if (deleted.has_value() && *deleted == WriteResult::stale) co_return state_conflict(State::in_flight);
        co_return audit_result(deleted, target, "released");
    }
    const auto token = co_await take_over(services.store, seen);
    if (token.has_error()) co_return token.error();
    const store::Release release{*token};
    const auto outcome = co_await services.store.release(release);
    co_return audit_result(outcome, target, "released");
}

Task<AuditResult> try_resolve(const Services& services, const Target& target, const AuditEvent& event,
                              const SuppliedResponse& supplied) {
    auto& store = services.store;
    const auto& seen = target.record;
    if (seen.state != State::unknown) co_return state_conflict(seen.state);
    const auto token = co_await take_over(store, seen);
    if (token.has_error()) co_return token.error();
    store::Complete completion;
    completion.token = *token;
    completion.response = supplied.response;
    completion.reason = "resolved by an operator: " + event.reason;
    const auto outcome = co_await store.complete(std::move(completion));
    if (outcome.has_error()) {
        store::MarkUnknown unknown{*token, seen.reason, store::fencing_token(seen)};
        co_await store.mark_unknown(std::move(unknown));  // changes nothing where it was completed after all
    }
    co_return audit_result(outcome, target, "completed");
}

/// Whether the policy in force lets a request be sent again that may have been executed. A route that is not there
/// promises nothing, and the one that takes its place may.
bool allows_duplicates(const config::Config& config, const std::string& route) {
    const auto* found = find_keyed_route(config, route);
    return found != nullptr && !core::sends_once(*found->policy);
}

bool read_allow_duplicate(JsonBody& body) { return body.flag("maybe_executed"); }

Task<AuditResult> try_redeliver(const Services& services, const Target& target, const AuditEvent& event,
                                bool allow_duplicate) {
    const auto& seen = target.record;
    if (seen.state != State::unknown) co_return state_conflict(seen.state);
    if (target.maybe_executed && !allow_duplicate && !allows_duplicates(*services.status.config(), seen.route)) {
        co_return refused(409, "perhaps executed",
                          "The last attempt of this request may have been executed, and its route repeats nothing "
                          "(unknown_outcome: hold). Ask the service. Where it was not done, say so and it is sent "
                          "again: \"maybe_executed\": true, or --allow-duplicate.");
    }
    store::Reschedule reschedule;
    reschedule.id = seen.id;
    reschedule.created_ms = seen.created_ms;
    reschedule.after = std::chrono::milliseconds(0);
    reschedule.reason = "an operator asked for it: " + event.reason;
    reschedule.tries = store::Reschedule::RetryCount::reset;
    const auto outcome = co_await services.store.execute(std::move(reschedule));
    if (outcome.has_value() && *outcome == WriteResult::stale) {
        co_return refused(409, "no request is kept",
                          "No request is kept beside this record: only its client can send it again.");
    }
    co_return audit_result(outcome, target, "due");
}

/// Runs one audited change. `read` takes the argument of the action from the body, and `apply` changes the record.
template <class Read, class Apply>
Task<Response> update_record(const Request& request, std::string_view action, Read read, Apply apply) {
    const auto id = co_await resolve_record_id(request);
    if (id.has_error()) co_return id.error();
    JsonBody body(request.body);
    auto event = read_audit_event(action, body);
    event.record = base::to_hex(*id);
    event.key_hash = request.services.log_ids.of_record(*id);
    const auto argument = read(body);
    if (const auto valid = body.validate(); !valid) co_return valid.error();
    const auto target = co_await load_target(request.services.store, *id, event);
    if (target.has_error()) co_return write_audit(request, event, target.error());
    auto result = co_await apply(request.services, *target, event, argument);
    co_return write_audit(request, event, std::move(result));
}

}  // namespace

Task<Response> release_record(const Request& request) {
    return update_record(request, "release", read_expected_state, try_release);
}

Task<Response> resolve_record(const Request& request) {
    return update_record(request, "resolve", read_response, try_resolve);
}

Task<Response> redeliver_record(const Request& request) {
    return update_record(request, "redeliver", read_allow_duplicate, try_redeliver);
}

}  // namespace oncegate::admin
