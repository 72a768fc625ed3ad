#pragma once
// What each operation means for the record that is there: pure rules over one stored row and the store's time. The
// SQLite backend applies them as they are; the Postgres statements say the same in SQL, and the conformance suite holds
// both to it.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "store/operation.hpp"

namespace oncegate::store {

/// A record as it is stored. Times are milliseconds since 1970 by the store's clock.
struct StoredRecord {
    std::string route;
    core::State state = core::State::in_flight;  ///< as written; effective_state() says what it means now
    std::uint32_t attempt = 1;
    OwnerToken owner{};
    std::string fingerprint;  ///< encode_fingerprint
    std::int64_t created_ms = 0;
    std::int64_t lease_until_ms = 0;
    std::int64_t expires_ms = 0;
    std::int64_t remembered_ms = 0;  ///< the end of the tombstone of one that expires at expires_ms: purge_at()
    std::int64_t due_ms = 0;         ///< when removal looks at it next
    std::optional<std::int64_t> completed_ms;
    std::string reason;
    http::SpanContext trace;
    bool awaits_delivery = false;     ///< open, with a request of which its sender was told that it will be delivered
    bool upstream_committed = false;  ///< the committed_owner column equals `owner`
};

/// The state at `now_ms`, or nothing when the key is as free as if there were no row.
std::optional<core::State> effective_state(const StoredRecord& row, std::int64_t now_ms);

/// When the record stops counting, unless it is in flight then.
std::int64_t expiry(const StoredRecord& row);

/// Until when its bare key is remembered: for as long after the expiry as was said with the claim, whenever that is.
std::int64_t purge_at(const StoredRecord& row);

/// Whether the attempt still has a say: the record (null: none) carries its hold, and nothing was settled.
bool is_open_for(const FencingToken& token, const StoredRecord* row);

/// What a claim meets.
enum class ClaimDecision : std::uint8_t {
    fresh,         ///< no row
    after_expiry,  ///< a row past its expiry: a new life of the key begins
    take_over,     ///< an unknown attempt of the same request: the next attempt of the same life
    repeat,        ///< this very claim is already there
    existing,      ///< the record stands in the way
};

/// `row` may be null; `fingerprint` is the claim's, encoded.
ClaimDecision decide_claim(const StoredRecord* row, const Claim& claim, std::string_view fingerprint,
                           std::int64_t now_ms);

/// The row that a granted claim leaves behind. `before` is null for ClaimDecision::fresh.
StoredRecord begin_attempt(const StoredRecord* before, ClaimDecision granted, const Claim& claim,
                           std::string fingerprint, std::int64_t now_ms);

Claimed claimed_of(ClaimDecision granted, const StoredRecord& row);

/// What an owner's change does to the row that is there (null: none).
enum class Transition : std::uint8_t {
    write,      ///< change the row
    repeat,     ///< the very same change is already there
    stale,      ///< the record has moved on
    committed,  ///< the upstream has completed this very attempt itself
};

Transition transition_for(const Complete& operation, const StoredRecord* row);
Transition transition_for(const Release& operation, const StoredRecord* row);
Transition transition_for(const MarkUnknown& operation, const StoredRecord* row);
Transition transition_for(const Renew& operation, const StoredRecord* row);
Transition transition_for(const PutChunk& operation, const StoredRecord* row);
/// The row that the change leaves behind.
StoredRecord marked_unknown(StoredRecord row, const MarkUnknown& operation, std::int64_t now_ms);
/// The note is left unless it is stale.
Transition transition_for(const Delete& operation, const StoredRecord* row, std::int64_t now_ms);

/// What the owner is told of a step that needs no writing, or is written.
WriteResult write_result(Transition step);

/// What removal does with a row that is due.
enum class Removal : std::uint8_t { keep, make_tombstone, remove };
Removal removal_of(const StoredRecord& row, std::int64_t now_ms);

/// The row as the rest of the program sees it, without its response; `state` is what effective_state() said. Nothing
/// when the stored fingerprint cannot be read.
std::optional<Record> record_of(const RecordId& id, const StoredRecord& row, core::State state);

}  // namespace oncegate::store
