// Tests the state transitions for every stored state, before and after the lease, the TTL and the tombstone expire.
#include "store/transitions.hpp"

#include "support/catch.hpp"

namespace oncegate::store::transitions_test {
namespace {

using core::State;

constexpr std::int64_t created = 1'000'000;
constexpr std::int64_t lease_until = created + 60'000;
constexpr std::int64_t expires = created + 3'600'000;
/// An unknown record is retained for a full TTL after its lease expires.
constexpr std::int64_t unknown_expires = lease_until + 3'600'000;
constexpr std::int64_t tombstone_until = expires + 3'600'000;
constexpr std::int64_t unknown_tombstone_until = unknown_expires + 3'600'000;

StoredRecord make_row(State state) {
    StoredRecord row;
    row.state = state;
    row.owner = {1};
    row.fingerprint = "same";
    row.created_ms = created;
    row.lease_until_ms = lease_until;
    row.ttl_ms = expires - created;
    row.tombstone_ms = tombstone_until - expires;
    row.expires_ms = state == State::tombstone ? tombstone_until : expiry(row);
    return row;
}

TryClaim make_claim(std::uint8_t owner) {
    TryClaim claim;
    claim.owner = {owner};
    return claim;
}

struct StateCase {
    State stored;
    std::int64_t now;
    std::optional<State> effective;
};

TEST_CASE("a record's effective state is computed from its stored state and the current time") {
    const StateCase cases[] = {
        {State::in_flight, lease_until - 1, State::in_flight},
        {State::in_flight, lease_until, State::unknown},
        {State::in_flight, expires, State::unknown},
        {State::in_flight, unknown_expires - 1, State::unknown},
        {State::in_flight, unknown_expires, State::tombstone},
        {State::in_flight, unknown_tombstone_until - 1, State::tombstone},
        {State::in_flight, unknown_tombstone_until, std::nullopt},
        {State::unknown, created, State::unknown},
        {State::unknown, unknown_expires - 1, State::unknown},
        {State::unknown, unknown_expires, State::tombstone},
        {State::unknown, unknown_tombstone_until - 1, State::tombstone},
        {State::unknown, unknown_tombstone_until, std::nullopt},
        {State::completed, created, State::completed},
        {State::completed, expires - 1, State::completed},
        {State::completed, expires, State::tombstone},
        {State::completed, tombstone_until - 1, State::tombstone},
        {State::completed, tombstone_until, std::nullopt},
        {State::not_replayable, expires - 1, State::not_replayable},
        {State::not_replayable, expires, State::tombstone},
        {State::tombstone, expires, State::tombstone},
        {State::tombstone, tombstone_until, std::nullopt},
    };
    for (const auto& [stored, now, effective] : cases) {
        CAPTURE(static_cast<int>(stored), now);
        CHECK(effective_state(make_row(stored), now) == effective);
    }
}

TEST_CASE("a lease that extends beyond the TTL keeps the record in flight") {
    auto row = make_row(State::in_flight);
    row.lease_until_ms = tombstone_until + 1;
    CHECK(effective_state(row, expires) == State::in_flight);
    CHECK(effective_state(row, tombstone_until) == State::in_flight);
    CHECK(decide_claim(&row, make_claim(2), "same", tombstone_until) == ClaimDecision::existing);
    CHECK(decide_removal(row, tombstone_until) == Removal::keep);
}

TEST_CASE("a claim replaces a record only after expiry or by a permitted takeover") {
    const auto stored =
        GENERATE(State::in_flight, State::unknown, State::completed, State::not_replayable, State::tombstone);
    const auto now = GENERATE(created, lease_until, expires, unknown_expires, tombstone_until, unknown_tombstone_until);
    const bool reject = GENERATE(false, true);
    const bool take_over = GENERATE(false, true);
    const std::string fingerprint = GENERATE("same", "other");
    const auto row = make_row(stored);
    auto claim = make_claim(2);
    claim.reject_tombstone = reject;
    claim.take_over_unknown = take_over;

    const auto decision = decide_claim(&row, claim, fingerprint, now);

    const auto effective = effective_state(row, now);
    CAPTURE(static_cast<int>(stored), now, reject, take_over, fingerprint);
    CHECK((decision == ClaimDecision::after_expiry) == (!effective || (effective == State::tombstone && !reject)));
    CHECK((decision == ClaimDecision::take_over) ==
          (effective == State::unknown && take_over && fingerprint == "same"));
    CHECK(decision != ClaimDecision::fresh);
    CHECK(decision != ClaimDecision::repeat);
    if (effective == State::completed || effective == State::in_flight || effective == State::not_replayable)
        CHECK(decision == ClaimDecision::existing);
}

TEST_CASE("claiming a key that has no record is classified as a fresh claim") {
    CHECK(decide_claim(nullptr, make_claim(1), "x", created) == ClaimDecision::fresh);
}

TEST_CASE("a claim counts as a repeat of an earlier claim only while the same owner's attempt is in flight") {
    const auto row = make_row(State::in_flight);
    CHECK(decide_claim(&row, make_claim(1), "same", created) == ClaimDecision::repeat);
    CHECK(decide_claim(&row, make_claim(1), "same", lease_until) == ClaimDecision::existing);
    const auto done = make_row(State::completed);
    CHECK(decide_claim(&done, make_claim(1), "same", created) == ClaimDecision::existing);
}

TEST_CASE("a takeover preserves the creation time and a claim after expiry resets it") {
    auto claim = make_claim(9);
    claim.lease = milliseconds(500);
    claim.ttl = milliseconds(10'000);
    claim.tombstone = milliseconds(1000);
    auto row = make_row(State::unknown);
    row.attempt = 3;
    row.cause = {core::Cause::Kind::broken};

    const auto next = begin_attempt(&row, ClaimDecision::take_over, claim, "same", lease_until);
    CHECK(next.attempt == 4);
    CHECK(next.state == State::in_flight);
    CHECK(next.owner == claim.owner);
    CHECK(next.created_ms == created);
    CHECK(next.ttl_ms == row.ttl_ms);
    CHECK(next.expires_ms == unknown_expires + 500);
    CHECK(next.lease_until_ms == lease_until + 500);
    CHECK(next.cause.empty());

    const auto recreated = begin_attempt(&row, ClaimDecision::after_expiry, claim, "other", tombstone_until);
    CHECK(recreated.attempt == 1);
    CHECK(recreated.fingerprint == "other");
    CHECK(recreated.created_ms == tombstone_until);
    CHECK(recreated.expires_ms == tombstone_until + 10'500);
    CHECK(purge_at(recreated) == tombstone_until + 11'500);
}

TEST_CASE("a write requires an unfinished record with a matching owner and attempt") {
    const auto stored =
        GENERATE(State::in_flight, State::unknown, State::completed, State::not_replayable, State::tombstone);
    const auto row = make_row(stored);
    FencingToken token;
    token.owner = row.owner;
    const bool unfinished = stored == State::in_flight || stored == State::unknown;
    const bool done = stored == State::completed || stored == State::not_replayable;
    Complete complete;
    complete.token = token;
    CHECK(transition_for(complete, &row) == (unfinished ? Transition::write
                                             : done     ? Transition::repeat
                                                        : Transition::stale));
    CHECK(transition_for(Release{token}, &row) == (unfinished ? Transition::write : Transition::stale));
    CHECK(transition_for(PutChunk{token, 0, {}}, &row) == (unfinished ? Transition::write : Transition::stale));
    CHECK(transition_for(Renew{token}, &row) == (stored == State::in_flight ? Transition::write : Transition::stale));
    const auto marked = transition_for(MarkUnknown{token, {}}, &row);
    CHECK(marked == (stored == State::in_flight ? Transition::write
                     : stored == State::unknown ? Transition::repeat
                                                : Transition::stale));

    auto wrong_token = token;
    SECTION("another owner") { wrong_token.owner = {2}; }
    SECTION("another attempt") { wrong_token.attempt = 2; }
    complete.token = wrong_token;
    CHECK(transition_for(complete, &row) == Transition::stale);
    CHECK(transition_for(Release{wrong_token}, &row) == Transition::stale);
    CHECK(transition_for(MarkUnknown{wrong_token, {}}, &row) == Transition::stale);
    CHECK(transition_for(Renew{wrong_token}, &row) == Transition::stale);
    CHECK(transition_for(PutChunk{wrong_token, 0, {}}, &row) == Transition::stale);
}

TEST_CASE("transition_for treats attempt 0 as any attempt of the owner") {
    auto row = make_row(State::in_flight);
    row.attempt = 7;
    FencingToken token;
    token.owner = row.owner;
    token.attempt = 0;
    CHECK(transition_for(Release{token}, &row) == Transition::write);
    CHECK(transition_for(MarkUnknown{token, {}}, &row) == Transition::write);
    token.owner = {2};
    CHECK(transition_for(Release{token}, &row) == Transition::stale);
    CHECK(transition_for(MarkUnknown{token, {}}, &row) == Transition::stale);
}

TEST_CASE("an expired record becomes a tombstone and is removed after the tombstone period") {
    CHECK(decide_removal(make_row(State::completed), expires - 1) == Removal::keep);
    CHECK(decide_removal(make_row(State::completed), expires) == Removal::make_tombstone);
    CHECK(decide_removal(make_row(State::completed), tombstone_until) == Removal::remove);
    for (const auto state : {State::in_flight, State::unknown}) {
        CHECK(decide_removal(make_row(state), unknown_expires - 1) == Removal::keep);
        CHECK(decide_removal(make_row(state), unknown_expires) == Removal::make_tombstone);
    }
    CHECK(decide_removal(make_row(State::tombstone), expires) == Removal::keep);
    CHECK(decide_removal(make_row(State::tombstone), tombstone_until) == Removal::remove);
}

TEST_CASE("make_record fails if the fingerprint cannot be decoded") {
    CHECK_FALSE(make_record(RecordId{}, make_row(State::completed), State::completed));
}

}  // namespace
}  // namespace oncegate::store::transitions_test
