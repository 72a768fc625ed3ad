#pragma once
// What is asked of the store beside the data path, as plain values: by those who deliver kept requests, by upstreams
// and by operators. Each command is a transaction of its own and takes its turn between batches. Times are the store's.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "core/record/scope.hpp"
#include "store/operation.hpp"

namespace oncegate::store {

/// A kept request whose time has come.
struct DueRequest {
    RecordId id{};
    std::int64_t created_ms = 0;  ///< which life of the key it belongs to
    std::string route;
    std::uint32_t tries = 0;  ///< how often it was taken, this time included
    StoredRequest request;
};

/// Takes kept requests that are due, the longest due first. Each goes to one caller: nobody else gets it for
/// `hold_for`. What was given up or has expired is not taken. Several instances that ask at once get different ones.
struct DequeueDue {
    std::size_t limit = 8;
    milliseconds hold_for{60'000};
    /// What belongs to these routes stays where it is. Passing it over takes time, so with routes here the time between
    /// `from_ms` and `until_ms` should hold few requests (FindScanBound).
    std::vector<std::string> except{};
    std::int64_t from_ms = 0;                ///< due then or later
    std::optional<std::int64_t> until_ms{};  ///< due then at the latest
    using Output = std::vector<DueRequest>;
};

/// When the request falls due that is `places` behind the first one due at `from_ms` or later; nothing where it is not
/// due yet, or not there.
struct FindScanBound {
    std::int64_t from_ms = 0;
    std::size_t places = 1000;
    using Output = std::optional<std::int64_t>;
};

/// A kept request is to be looked at again `after` some time; without one it is given up, stays listed, and waits for
/// an operator until it expires. Stale when there is none of this life, or its record has moved on. `tries` begins anew
/// when an operator asks for it.
struct Reschedule {
    enum class RetryCount : std::uint8_t { keep, reset };
    RecordId id{};
    std::int64_t created_ms = 0;  ///< 0: whichever life has one
    std::optional<milliseconds> after;
    std::string reason;  ///< for people: what became of the last try
    RetryCount tries = RetryCount::keep;
    /// Whose word it is: stale when another attempt has begun since. 0: whichever attempt there is.
    std::uint32_t attempt = 0;
    /// From those who only found somebody else at it: stale when that one has given it up, or is about to send what
    /// must not be sent twice.
    bool unless_dead_lettered = false;
    /// The upstream may have executed the last attempt, so redelivering this dead letter could repeat it.
    bool maybe_executed = false;
    /// The number of consecutive times that the request was due while its route was missing.
    std::uint32_t missing_route_count = 0;
    using Output = WriteResult;
};

/// A kept request is not needed any more: its record was settled by others, or is gone. Applied too when there is none.
struct DropRequest {
    RecordId id{};
    std::int64_t created_ms = 0;
    using Output = WriteResult;
};

/// What is known of a kept request, for operators.
struct DeliveryStatus {
    RecordId id{};
    std::int64_t created_ms = 0;
    std::string route;
    std::uint32_t tries = 0;
    bool dead_lettered = false;
    std::int64_t due_ms = 0;  ///< when it is looked at next; given up: when it expires
    std::string reason;
    bool maybe_executed = false;            ///< set by the last Reschedule
    std::uint32_t missing_route_count = 0;  ///< set by the last Reschedule
};

struct FindRequest {
    RecordId id{};
    using Output = std::optional<DeliveryStatus>;
};

/// Requests that were given up, in the order of their ids, from behind `after` on.
struct ListDeadLetters {
    std::optional<RecordId> after;
    std::size_t limit = 100;
    using Output = std::vector<DeliveryStatus>;
};

/// Asks for the turn of an entity (`order`): one delivery of it at a time, and none that is older than what was
/// delivered last. A turn is over when the record that has it is no longer in flight.
struct LockEntity {
    RecordId entity{};
    std::string sequence;  ///< compared byte by byte (core/record/ordering)
    RecordId id{};         ///< whose turn it is to be: a record in flight
    milliseconds remember{86'400'000};
    enum class Status : std::uint8_t {
        taken,
        busy,        ///< another record of the entity has it
        superseded,  ///< something newer has been delivered
    };
    using Output = Status;
};

/// A delivery of this entity came through: what is older is overtaken from now on, for as long as `remember`. Said
/// before its record is completed, so that no crash forgets it.
struct AdvanceSequence {
    RecordId entity{};
    std::string sequence;
    milliseconds remember{86'400'000};
    using Output = WriteResult;
};

/// How far an attempt has come in its upstream's own words.
struct Checkpoint {
    std::string name;
    std::string state;  ///< JSON
};

/// Replaces the last checkpoint of this life of the key. Stale when the hold is: taken over, or completed.
struct PutCheckpoint {
    FencingToken token;
    Checkpoint checkpoint;
    using Output = WriteResult;
};

struct GetCheckpoint {
    RecordId id{};
    std::int64_t created_ms = 0;
    using Output = std::optional<Checkpoint>;
};

/// A page of records as judged now, without their responses, roughly the youngest first. A walk, not a snapshot: what
/// changes meanwhile may be missed or met twice. Looks at a bounded number of records: a page may be empty and yet have
/// a next one.
struct ListRecords {
    std::vector<core::State> states;      ///< empty: any
    std::string route;                    ///< empty: any
    std::vector<std::uint8_t> beginning;  ///< of their ids: of one scope (core::ScopePrefix), or called so in a log
    std::string cursor;                   ///< RecordPage::next of the page before; empty: the first
    std::size_t limit = 100;

    bool wants(core::State state) const {
        return states.empty() || std::find(states.begin(), states.end(), state) != states.end();
    }

    struct Page {
        std::vector<Record> records;
        std::string next;  ///< empty: this was the last
    };
    using Output = Page;
};

using Command = std::variant<DequeueDue, FindScanBound, Reschedule, DropRequest, FindRequest, ListDeadLetters,
                             LockEntity, AdvanceSequence, PutCheckpoint, GetCheckpoint, ListRecords>;

/// The answer's type is that of the command.
using CommandResult =
    std::variant<WriteResult, std::vector<DueRequest>, FindScanBound::Output, std::optional<DeliveryStatus>,
                 std::vector<DeliveryStatus>, LockEntity::Status, std::optional<Checkpoint>, ListRecords::Page>;

/// Each name between line ends, for statements that ask whether one is among them. No name has one in it.
std::string between_lines(const std::vector<std::string>& names);

}  // namespace oncegate::store
