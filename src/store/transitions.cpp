#include "store/transitions.hpp"

#include <algorithm>
#include <limits>

#include "store/legacy_reasons.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

using core::State;

bool is_open(State state) { return state == State::in_flight || state == State::unknown; }

bool carries(const StoredRecord& row, const FencingToken& token) {
    // An owner token is used for one claim only: it alone tells whose row it is when the attempt never became known.
    return row.owner == token.owner && (token.attempt == 0 || row.attempt == token.attempt);
}

/// Completed by the upstream itself, not by the proxy that forwarded the request.
bool is_committed(const StoredRecord& row) {
    return row.state == State::completed && (row.upstream_committed || row.reason == legacy_committed_reason);
}

bool is_running(const StoredRecord& row, std::int64_t now_ms) {
    return row.state == State::in_flight && row.lease_until_ms > now_ms;
}

}  // namespace

/// One whose outcome is open counts for a whole lifetime from its owner's last sign of life: an outcome that
/// became unknown late is held as long as one that became so at once. And what was settled so late that less than half
/// of its lifetime was left begins it anew: whoever was told to wait for this answer comes back for it. A message that
/// was acknowledged counts until it is delivered or given up, however long its receiver or this program was away.
std::int64_t expiry(const StoredRecord& row) {
    if (row.awaits_delivery) return std::numeric_limits<std::int64_t>::max();
    const auto life = row.expires_ms - row.created_ms;
    if (is_open(row.state)) return std::max(row.expires_ms, row.lease_until_ms + life);
    const bool came_late = row.completed_ms && *row.completed_ms - row.created_ms >= row.expires_ms - *row.completed_ms;
    return came_late ? *row.completed_ms + life : row.expires_ms;
}

std::int64_t purge_at(const StoredRecord& row) {
    if (row.awaits_delivery) return expiry(row);
    return expiry(row) + (row.remembered_ms - row.expires_ms);
}

bool is_open_for(const FencingToken& token, const StoredRecord* row) {
    return row != nullptr && carries(*row, token) && is_open(row->state);
}

std::optional<State> effective_state(const StoredRecord& row, std::int64_t now_ms) {
    if (is_running(row, now_ms)) return State::in_flight;  // the ttl does not end a request in flight
    if (expiry(row) <= now_ms) {
        if (purge_at(row) <= now_ms) return std::nullopt;
        return State::tombstone;
    }
    if (row.state == State::in_flight) return State::unknown;
    return row.state;
}

ClaimDecision decide_claim(const StoredRecord* row, const Claim& claim, std::string_view fingerprint,
                           std::int64_t now_ms) {
    if (row == nullptr) return ClaimDecision::fresh;
    const auto state = effective_state(*row, now_ms);
    if (!state) return ClaimDecision::after_expiry;
    switch (*state) {
        case State::in_flight: return row->owner == claim.owner ? ClaimDecision::repeat : ClaimDecision::existing;
        case State::tombstone: return claim.refuse_tombstone ? ClaimDecision::existing : ClaimDecision::after_expiry;
        case State::unknown:
            return claim.take_over_unknown && row->fingerprint == fingerprint ? ClaimDecision::take_over
                                                                              : ClaimDecision::existing;
        case State::completed:
        case State::not_replayable: return ClaimDecision::existing;
    }
    return ClaimDecision::existing;
}

StoredRecord begin_attempt(const StoredRecord* before, ClaimDecision granted, const Claim& claim,
                           std::string fingerprint, std::int64_t now_ms) {
    if (granted == ClaimDecision::take_over) {
        StoredRecord row = *before;
        row.state = State::in_flight;
        ++row.attempt;
        row.owner = claim.owner;
        row.lease_until_ms = now_ms + claim.lease.count();
        row.reason.clear();
        row.trace = claim.trace;
        return row;
    }
    StoredRecord row;
    row.route = claim.route;
    row.owner = claim.owner;
    row.fingerprint = std::move(fingerprint);
    row.created_ms = now_ms;
    row.lease_until_ms = now_ms + claim.lease.count();
    row.expires_ms = now_ms + claim.ttl.count();
    row.remembered_ms = row.expires_ms + claim.tombstone.count();
    row.due_ms = row.expires_ms;
    row.trace = claim.trace;
    return row;
}

Claimed claimed_of(ClaimDecision granted, const StoredRecord& row) {
    Claimed claimed;
    claimed.attempt = row.attempt;
    claimed.took_over = row.attempt > 1;
    claimed.after_expiry = granted == ClaimDecision::after_expiry;
    claimed.created_ms = row.created_ms;
    return claimed;
}

Transition transition_for(const Complete& operation, const StoredRecord* row) {
    if (row == nullptr || !carries(*row, operation.token)) return Transition::stale;
    if (is_open(row->state)) return Transition::write;
    if (row->state == State::tombstone) return Transition::stale;
    // An upstream that records twice has done its work twice, or repeats itself: it must look which.
    if (operation.by == Complete::By::upstream) return Transition::stale;
    return is_committed(*row) ? Transition::committed : Transition::repeat;
}

Transition transition_for(const Release& operation, const StoredRecord* row) {
    if (row == nullptr) return Transition::repeat;
    if (!carries(*row, operation.token)) return Transition::stale;
    if (is_committed(*row)) return Transition::committed;
    return is_open(row->state) ? Transition::write : Transition::stale;
}

Transition transition_for(const MarkUnknown& operation, const StoredRecord* row) {
    if (row == nullptr || !carries(*row, operation.token)) return Transition::stale;
    if (is_committed(*row)) return Transition::committed;
    if (row->state == State::in_flight) return Transition::write;
    return row->state == State::unknown ? Transition::repeat : Transition::stale;
}

StoredRecord marked_unknown(StoredRecord row, const MarkUnknown& operation, std::int64_t now_ms) {
    row.state = State::unknown;
    row.lease_until_ms = now_ms;
    row.reason = operation.reason;
    if (operation.back_to) {
        row.owner = operation.back_to->owner;
        row.attempt = operation.back_to->attempt;
    }
    return row;
}

Transition transition_for(const Renew& operation, const StoredRecord* row) {
    if (row == nullptr || !carries(*row, operation.token)) return Transition::stale;
    return row->state == State::in_flight ? Transition::write : Transition::stale;
}

Transition transition_for(const PutChunk& operation, const StoredRecord* row) {
    return is_open_for(operation.token, row) ? Transition::write : Transition::stale;
}

Transition transition_for(const Delete&, const StoredRecord* row, std::int64_t now_ms) {
    if (row == nullptr) return Transition::repeat;
    return is_running(*row, now_ms) ? Transition::stale : Transition::write;
}

Removal removal_of(const StoredRecord& row, std::int64_t now_ms) {
    if (expiry(row) > now_ms || is_running(row, now_ms)) return Removal::keep;
    if (purge_at(row) <= now_ms) return Removal::remove;
    return row.state == State::tombstone ? Removal::keep : Removal::make_tombstone;
}

std::optional<Record> record_of(const RecordId& id, const StoredRecord& row, State state) {
    auto fingerprint = decode_fingerprint(row.fingerprint);
    if (!fingerprint) return std::nullopt;
    Record record;
    record.id = id;
    record.route = row.route;
    record.state = state;
    record.attempt = row.attempt;
    record.owner = row.owner;
    record.fingerprint = std::move(*fingerprint);
    record.created_ms = row.created_ms;
    record.lease_until_ms = row.lease_until_ms;
    record.expires_ms = is_open(row.state) ? row.expires_ms : expiry(row);
    record.completed_ms = row.completed_ms;
    record.reason = row.reason;
    record.upstream_committed = is_committed(row);
    record.trace = row.trace;
    if (state == State::unknown && row.state == State::in_flight)
        record.reason = "lease passed: the owner gave no sign of life";
    return record;
}

WriteResult write_result(Transition step) {
    switch (step) {
        case Transition::write:
        case Transition::repeat: return WriteResult::applied;
        case Transition::stale: return WriteResult::stale;
        case Transition::committed: return WriteResult::committed;
    }
    return WriteResult::stale;
}

}  // namespace oncegate::store
