#include "simulation/messages.hpp"

#include "simulation/world.hpp"
#include "store/store.hpp"

namespace oncegate::simulation {

namespace {

bool is_dead_letter(const Snapshot& snapshot) { return snapshot.request == Snapshot::Request::dead_letter; }

/// Returns true if an attempt for a newer message of the entity of `key` may have been sent, or may be about to be.
bool may_be_passed(const Key& key) {
    const auto may_be_sent = [&](const Attempt& attempt) {
        return (attempt.sent || !attempt.is_superseded || !attempt.instance->is_undisturbed_since(attempt.claimed)) &&
               attempt.record != &key.records.back();
    };
    return world().scenario.kind == Kind::ordered && std::ranges::any_of(world().checker.keys, [&](const Key& other) {
               return other.entity == key.entity && other.sequence >= key.sequence &&
                      std::ranges::any_of(other.attempts, may_be_sent);
           });
}

/// Returns true if the request is queued, or is a dead letter that only an operator may send again.
bool is_pending(const Key& key, const Snapshot& snapshot) {
    return snapshot.request == Snapshot::Request::queued ||
           (snapshot.maybe_executed && !world().scenario.allows_duplicates()) ||
           (is_dead_letter(snapshot) && may_be_passed(key));
}

/// Returns true if the stored request of `previous` is absent from `current`.
bool is_removed(const Snapshot& previous, const Snapshot& current) {
    return previous.request != Snapshot::Request::none &&
           (current.request == Snapshot::Request::none || current.record->created_ms != previous.record->created_ms);
}

/// Returns true if the operator has requested `action` for exactly the record, attempt and state of `claimed`.
bool is_requested(const Key& key, const Snapshot& claimed, std::string_view action) {
    return std::ranges::any_of(key.operator_calls, [&](const OperatorCall& call) {
        // The operator's own claim has incremented the attempt number.
        return call.action == action && !call.is_rejected && call.ended >= now() &&
               call.created_ms == claimed.record->created_ms && call.attempt + 1 == claimed.record->attempt &&
               call.saw_dead_letter == is_dead_letter(claimed);
    });
}

/// Returns true if the manual permits the write `call` to remove the unexpired message of `previous`.
bool may_remove(const Key& key, const Snapshot& previous, std::string_view call) {
    if (call == erasure_call) return is_dead_letter(previous);
    if (call == store::Release::name) return is_requested(key, previous, "release");
    if (!key.snapshot.is_finished()) return false;
    const auto owner = std::ranges::find(key.attempts, key.snapshot.record->owner, &Attempt::owner);
    if (owner != key.attempts.end() && owner->sent) return owner->is_executed;
    // Checker::check_discard() checks a message that is finished without a response.
    return key.snapshot.has_state(core::State::not_replayable) || is_requested(key, previous, "resolve");
}

/// Conditional writes compare only the record, so it must change whenever a dead letter is created or queued.
void check_fence(const Key& key, const core::Record& previous) {
    const auto& current = *key.snapshot.record;
    expect(current.owner != previous.owner || current.lease_until_ms != previous.lease_until_ms, key.index,
           "a write {} a dead letter without changing the owner or the lease of its record",
           is_dead_letter(key.snapshot) ? "created" : "queued");
    expect(current.expires_ms >= store_time_ms() + current.ttl_ms, key.index,
           "a write created or queued a dead letter without restarting the ttl of its record");
    expect(!is_dead_letter(key.snapshot) || current.expires_ms >= store_time_ms() + std::chrono::days(30) / 1ms,
           key.index, "a dead letter expires within 30 days");
}

}  // namespace

void check_message_write(Key& key, const Snapshot& previous, std::string_view call) {
    const auto& current = key.snapshot;
    const bool is_async = world().scenario.is_async();
    if (is_pending(key, previous)) key.pending_until = now();
    if (is_removed(previous, current)) {
        expect(!is_async || may_remove(key, previous, call), key.index, "a message was lost in the write {}", call);
    } else if (previous.request != Snapshot::Request::none && previous.request != current.request) {
        check_fence(key, *previous.record);
        if (is_dead_letter(current)) key.dead_letter_since = now();
        reach(Reached::resent_dead_letter, call == store::TryClaim::name);
    }
    const bool is_open = current.has_state(core::State::in_flight) || current.has_state(core::State::unknown);
    expect(!is_async || !is_open || current.request != Snapshot::Request::none, key.index,
           "the write {} left an open record without a message", call);
}

void check_message_remains(const Key& key, const Snapshot& current) {
    expect(!world().scenario.is_async() || !is_removed(key.snapshot, current), key.index,
           "a message was lost after its last write");
}

void check_message_is_stored(const Key& key, const ClientRequest& request) {
    const bool was_finished =
        std::ranges::any_of(key.records, [](const auto& record) { return bool(record.finished); });
    expect(was_finished || key.pending_until >= request.started || is_pending(key, key.snapshot), key.index,
           "{} was acknowledged, but its message was not queued", request.id.text());
}

void check_entity_is_idle(const Key& key) {
    for (const auto& other : world().checker.keys) {
        if (other.entity != key.entity) continue;
        for (const auto& earlier : other.attempts) {
            if (!earlier.is_open || !earlier.instance->is_undisturbed_since(earlier.claimed)) continue;
            expect(now() >= *earlier.sent + world().scenario.response_timeout + in_flight_window - rounding, all_keys,
                   "key-{} was sent while key-{} of the same entity was being delivered", key.index, other.index);
        }
    }
}

void check_was_not_overtaken(const Key& key) {
    const auto& record = key.records.back();
    const auto precedes_arrival = [&](const Attempt& attempt) {
        const bool may_be_sent = attempt.sent || !attempt.instance->is_undisturbed_since(attempt.claimed);
        return may_be_sent && attempt.claimed <= record.created && attempt.record != &record;
    };
    for (const auto& other : world().checker.keys) {
        if (other.entity != key.entity || other.sequence < key.sequence) continue;
        if (std::ranges::any_of(other.attempts, precedes_arrival)) return;
    }
    fail_run(all_keys, fmt::format("{} arrived in order, but was discarded", key.name));
}

bool is_dead_letter_for_order(const Key& key) {
    const auto& record = key.snapshot.record.value();
    if (record.cause.kind == core::Cause::Kind::passed) return may_be_passed(key);
    const auto is_later = [&](const Key& other) {
        return &other != &key && other.entity == key.entity && other.sequence >= key.sequence && !other.records.empty();
    };
    // The maximum backoff of every scenario is one second.
    return world().scenario.kind == Kind::ordered && record.cause.status == 400 &&
           now() > key.records.back().created + 2s - rounding && std::ranges::any_of(world().checker.keys, is_later);
}

}  // namespace oncegate::simulation
