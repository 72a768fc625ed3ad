#include "store/transitions.hpp"

#include <algorithm>
#include <limits>

#include "store/legacy_reasons.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

using core::State;

bool is_open(State state) { return state == State::in_flight || state == State::unknown; }

bool carries(const StoredRecord& row, const FencingToken& hold) {
    // An owner token is used for one claim only: it alone tells whose row it is when the attempt never became known.
    return row.owner == hold.owner && (hold.attempt == 0 || row.attempt == hold.attempt);
}

/// Completed by the upstream itself, not by the proxy that forwarded the request.
bool is_committed(const StoredRecord& row) {
    return row.state == State::completed && (row.upstream_committed || row.reason == legacy_committed_reason);
}

bool is_running(const StoredRecord& row, std::int64_t now_ms) {
    return row.state == State::in_flight && row.lease_until_ms > now_ms;
}

}  // namespace

/// One whose outcome is open counts for a whole lifetime from its owner's last sign of life (R107): an outcome that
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

std::int64_t forgotten_at(const StoredRecord& row) {
    if (row.awaits_delivery) return expiry(row);
    return expiry(row) + (row.remembered_ms - row.expires_ms);
}

bool is_open_for(const FencingToken& hold, const StoredRecord* row) {
    return row != nullptr && carries(*row, hold) && is_open(row->state);
}

std::optional<State> judge(const StoredRecord& row, std::int64_t now_ms) {
    if (is_running(row, now_ms)) return State::in_flight;  // the ttl does not end a request in flight
    if (expiry(row) <= now_ms) {
        if (forgotten_at(row) <= now_ms) return std::nullopt;
        return State::tombstone;
    }
    if (row.state == State::in_flight) return State::unknown;
    return row.state;
}

Grant grant(const StoredRecord* row, const Claim& claim, std::string_view fingerprint, std::int64_t now_ms) {
    if (row == nullptr) return Grant::fresh;
    const auto state = judge(*row, now_ms);
    if (!state) return Grant::after_expiry;
    switch (*state) {
        case State::in_flight: return row->owner == claim.owner ? Grant::repeat : Grant::standing;
        case State::tombstone: return claim.refuse_tombstone ? Grant::standing : Grant::after_expiry;
        case State::unknown:
            return claim.take_over_unknown && row->fingerprint == fingerprint ? Grant::take_over : Grant::standing;
        case State::completed:
        case State::not_replayable: return Grant::standing;
    }
    return Grant::standing;
}

StoredRecord begin_attempt(const StoredRecord* before, Grant granted, const Claim& claim, std::string fingerprint,
                           std::int64_t now_ms) {
    if (granted == Grant::take_over) {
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

Claimed claimed_of(Grant granted, const StoredRecord& row) {
    Claimed claimed;
    claimed.attempt = row.attempt;
    claimed.took_over = row.attempt > 1;
    claimed.after_expiry = granted == Grant::after_expiry;
    claimed.created_ms = row.created_ms;
    return claimed;
}

Step step_of(const Complete& operation, const StoredRecord* row) {
    if (row == nullptr || !carries(*row, operation.hold)) return Step::stale;
    if (is_open(row->state)) return Step::write;
    if (row->state == State::tombstone) return Step::stale;
    // An upstream that records twice has done its work twice, or repeats itself: it must look which.
    if (operation.by == Complete::By::upstream) return Step::stale;
    return is_committed(*row) ? Step::committed : Step::repeat;
}

Step step_of(const Release& operation, const StoredRecord* row) {
    if (row == nullptr) return Step::repeat;
    if (!carries(*row, operation.hold)) return Step::stale;
    if (is_committed(*row)) return Step::committed;
    return is_open(row->state) ? Step::write : Step::stale;
}

Step step_of(const MarkUnknown& operation, const StoredRecord* row) {
    if (row == nullptr || !carries(*row, operation.hold)) return Step::stale;
    if (is_committed(*row)) return Step::committed;
    if (row->state == State::in_flight) return Step::write;
    return row->state == State::unknown ? Step::repeat : Step::stale;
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

Step step_of(const Renew& operation, const StoredRecord* row) {
    if (row == nullptr || !carries(*row, operation.hold)) return Step::stale;
    return row->state == State::in_flight ? Step::write : Step::stale;
}

Step step_of(const PutChunk& operation, const StoredRecord* row) {
    return is_open_for(operation.hold, row) ? Step::write : Step::stale;
}

Step step_of(const Delete&, const StoredRecord* row, std::int64_t now_ms) {
    if (row == nullptr) return Step::repeat;
    return is_running(*row, now_ms) ? Step::stale : Step::write;
}

std::int64_t note_time(std::optional<std::int64_t> earlier_ms, std::int64_t now_ms) {
    return earlier_ms ? std::max(now_ms, *earlier_ms + 1) : now_ms;
}

Removal removal_of(const StoredRecord& row, std::int64_t now_ms) {
    if (expiry(row) > now_ms || is_running(row, now_ms)) return Removal::keep;
    if (forgotten_at(row) <= now_ms) return Removal::remove;
    return row.state == State::tombstone ? Removal::keep : Removal::bury;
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

WriteResult change_of(Step step) {
    switch (step) {
        case Step::write:
        case Step::repeat: return WriteResult::applied;
        case Step::stale: return WriteResult::stale;
        case Step::committed: return WriteResult::committed;
    }
    return WriteResult::stale;
}

}  // namespace oncegate::store
