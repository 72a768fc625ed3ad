#pragma once
// What can be asked of the store, as plain values: each operation and its result. A batch is a list of these.
// Every change names the attempt that makes it (id, owner, attempt); it changes nothing when the record has moved on.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "base/result.hpp"
#include "core/record/record.hpp"

namespace oncegate::store {

using core::OwnerToken;
using core::Record;
using core::RecordId;
using std::chrono::milliseconds;

/// One attempt's hold on a record.
struct FencingToken {
    RecordId id{};
    OwnerToken owner{};
    /// 0: whichever attempt this owner has. For letting go of a claim whose own result never arrived; the owner token
    /// alone is unguessable and used for one claim only.
    std::uint32_t attempt = 1;
    /// Claimed::created_ms: with the attempt it names one life of the key. Needed by complete() and put_chunk() where
    /// records are sealed; of no meaning below.
    std::int64_t created_ms = 0;
    /// Whether a request is kept beside the record (StoredRequest): it then goes when the record is completed or
    /// released.
    bool stores_request = false;
};

/// What the record's last attempt holds.
inline FencingToken fencing_token(const Record& record) {
    return {record.id, record.owner, record.attempt, record.created_ms, true};
}

/// Why an operation has no result. `certainty` is what matters: after `uncertain` it may have been applied.
struct StoreError {
    enum class Kind : std::uint8_t {
        unreachable,  ///< no connection, or it broke
        timeout,      ///< store.timeout passed, waiting included
        overloaded,   ///< the queue is full; not tried
        refused,      ///< the store refused this one operation (too large, a constraint)
        unreadable,   ///< a record stands there that cannot be read (damaged, sealed with a key that is not known): the
                      ///< store is not away, and what was executed once must not be forwarded again
    };
    enum class Certainty : std::uint8_t { not_applied, uncertain };
    Kind kind = Kind::unreachable;
    Certainty certainty = Certainty::uncertain;
    std::string detail;  ///< for the log; never sent to a client
};

template <class T>
using StoreResult = Result<T, StoreError>;

/// Returns the error for an operation that did not change the store.
inline StoreError not_applied(StoreError::Kind kind, std::string detail) {
    return {kind, StoreError::Certainty::not_applied, std::move(detail)};
}

/// Returns the error for an operation that may have changed the store.
inline StoreError maybe_applied(StoreError::Kind kind, std::string detail) {
    return {kind, StoreError::Certainty::uncertain, std::move(detail)};
}

/// A request that is kept beside its record until the outcome is known, so that it can be sent again without its client
/// (`completer`, `delivery: async`). Written with the claim, in one commit: there is never one without the other.
struct StoredRequest {
    std::string head;  ///< encode_request_head(): as it goes to the upstream, without what names the attempt
    std::string body;
    milliseconds after{60'000};  ///< from the claim on, until DequeueDue may find it
    std::string entity;          ///< with `order`: 32 bytes that name the entity; else empty
    std::string sequence;        ///< with `order`: its place among the entity's messages, compared byte by byte
    /// Its sender was told that it will be delivered: its record does not expire while it waits.
    bool acknowledged = false;
};

/// Look and claim in one step. The record is taken when there is none, when it is past its expiry (unless a tombstone
/// is to be refused), or, with `take_over_unknown`, when it is unknown and has the same fingerprint. `owner` names this
/// one claim and is never used for another: a claim repeated after an uncertain fault finds itself, and is granted the
/// attempt it already has.
struct Claim {
    RecordId id{};
    OwnerToken owner{};
    std::string route;
    core::Fingerprint fingerprint;
    milliseconds lease{60'000};
    milliseconds ttl{86'400'000};
    milliseconds tombstone{0};  ///< remembered for so long after the ttl
    bool refuse_tombstone = false;
    bool take_over_unknown = false;
    /// Of the request that will be forwarded; its span is not kept. It can be found by it where this process does not
    /// live to write a line about it.
    http::SpanContext trace;
    /// Kept when the claim begins a life of the key; an attempt that takes over finds the first one's request.
    std::shared_ptr<const StoredRequest> request;
};

struct Claimed {
    std::uint32_t attempt = 1;    ///< 1: never forwarded in this life of the key
    bool took_over = false;       ///< an unknown attempt stood before
    bool after_expiry = false;    ///< a record of this key had expired and was still remembered
    std::int64_t created_ms = 0;  ///< first acceptance of the key
};

/// The claim, or the record that stood in the way as the store's clock judged it in the same step.
using ClaimOutcome = std::variant<Claimed, Record>;

enum class WriteResult : std::uint8_t {
    applied,    ///< also when the very same change was already there (a repeat after an uncertain fault)
    stale,      ///< the record has moved on: taken over, completed by another attempt, released or removed
    committed,  ///< the upstream has recorded the answer of this very attempt itself (Complete::By): that one stands
};

/// Records the response (or, with State::not_replayable, that there was one). Applies to a record in flight or unknown
/// that still carries this hold, its lease passed or not (late completion). Never replaces a completed record.
struct Complete {
    FencingToken token;
    core::State state = core::State::completed;            ///< completed or not_replayable
    std::shared_ptr<const core::StoredResponse> response;  ///< with completed
    std::string reason;                                    ///< with not_replayable
    /// An upstream names its attempt by a token and records the answer itself, often in the transaction of its own
    /// work.
    enum class By : std::uint8_t { proxy, upstream };
    By by = By::proxy;
};

/// Frees the key: the record is removed. Applied too when there is no record at all.
struct Release {
    FencingToken token;
};

/// Marks the outcome unknown at once instead of when the lease passes.
struct MarkUnknown {
    FencingToken token;
    std::string reason;
    /// The attempt that the record is again, for who took it over only to find out what became of that one: should it
    /// be alive after all, its answer still counts. The id is this record's.
    std::optional<FencingToken> back_to = std::nullopt;
};

/// Moves lease_until to the store's now + lease.
struct Renew {
    FencingToken token;
    milliseconds lease{60'000};
};

/// One piece of a large response body, written while it streams. Pieces of an attempt that is not completed are never
/// read and go with the record.
struct PutChunk {
    FencingToken token;
    std::uint32_t index = 0;
    std::string bytes;
};

/// The record as judged now; none when there is no row or it is past its expiry and any tombstone.
struct Lookup {
    RecordId id{};
};

/// A piece of a completed record's body; none when the record is gone or was completed by another attempt, also by one
/// of the same number in a later life of the key: a life is named by its `created_ms`.
struct GetChunk {
    RecordId id{};
    std::uint32_t attempt = 1;
    std::uint32_t index = 0;
    std::int64_t created_ms = 0;  ///< Record::created_ms
};

/// An operator takes a record away, whatever its state, with the request and the checkpoint that belong to it; only one
/// in flight whose lease stands is left (WriteResult::stale). Applied too when there is no record. In the same step the
/// store notes that the id was withdrawn, so that replicas which keep the record in memory hear of it (Invalidations).
/// Whoever changes a completed or not replayable record by any other way than its expiry must leave such a note.
struct Delete {
    RecordId id{};
    std::string reason;  ///< for people who read the store's notes
    /// Leaves (WriteResult::stale) also one whose kept request is still to be sent: nobody else would send it.
    bool spares_waiting = false;
};

using Operation = std::variant<Claim, Complete, Release, MarkUnknown, Renew, PutChunk, Lookup, GetChunk, Delete>;

using OperationResult =
    std::variant<StoreError, ClaimOutcome, WriteResult, std::optional<Record>, std::optional<std::string>>;

const RecordId& id_of(const Operation& operation);

/// How long the store keeps the note of a withdrawal, by its own clock. Longer than any replica keeps a record in
/// memory without asking for it again, and by so much that a note which became visible late is still found.
inline constexpr milliseconds invalidation_window{60'000};

/// More notes than this are not listed one by one.
inline constexpr std::size_t invalidations_listed_max = 10'000;

/// The note of one withdrawal. `at_ms` grows with each withdrawal of the same id, also when the clock does not.
struct Invalidation {
    RecordId id{};
    std::int64_t at_ms = 0;
    friend bool operator==(const Invalidation&, const Invalidation&) = default;
};

/// What was withdrawn within the window, as seen by one reading of the store.
struct Invalidations {
    std::int64_t now_ms = 0;           ///< the store's time of the reading
    std::int64_t schema_version = 0;   ///< of the store: after a migration nothing in memory is relied on
    bool too_many = false;             ///< more than invalidations_listed_max: any record may be among them
    std::vector<Invalidation> listed;  ///< in no order
};

/// Metric label: "claim", "complete", "release", "mark_unknown", "renew", "put_chunk", "lookup", "get_chunk",
/// "withdraw".
const char* name_of(const Operation& operation);

/// Returns the record that a claim or lookup found, or null.
inline Record* existing_record(ClaimOutcome& outcome) { return std::get_if<Record>(&outcome); }
inline Record* existing_record(std::optional<Record>& found) { return found ? &*found : nullptr; }

}  // namespace oncegate::store
