#pragma once
// The stored state of one key. ARCHITECTURE.md describes the states under "Record states".
// Times are Unix milliseconds on the store's clock and must not be compared with any other clock.

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <string>

#include "base/enum_names.hpp"
#include "base/tagged_bytes.hpp"
#include "core/key/fingerprint.hpp"
#include "core/record/cause.hpp"
#include "http/message.hpp"
#include "http/span_context.hpp"

namespace oncegate::core {

/// The primary key of a record: a hash of the scope and the idempotency key. See make_record_id().
using RecordId = base::TaggedBytes<struct RecordIdTag, 32>;

/// The primary key of a guard. See core/record/guard.
using GuardId = base::TaggedBytes<struct GuardIdTag, 32>;

/// A hash function for unordered containers. It skips the leading bytes, which all IDs in a scope share.
struct RecordIdHash {
    std::size_t operator()(const RecordId::Bytes& id) const noexcept {
        std::size_t hash = 0;
        std::memcpy(&hash, id.data() + 16, sizeof hash);
        return hash;
    }
};

/// An unguessable token that the owner of a claim generates and includes in every write to the record.
using OwnerToken = base::TaggedBytes<struct OwnerTokenTag, 16>;

/// Records store the names.
BOOST_DEFINE_FIXED_ENUM_CLASS(
    State, std::uint8_t,
    in_flight,       ///< Claimed, and the lease has not expired.
    unknown,         ///< The attempt failed or its lease expired; the request may have been executed.
    completed,       ///< The response is recorded.
    not_replayable,  ///< Executed, but the response was not stored (too large, or no-store).
    tombstone        ///< Expired, and retained only to detect reuse of the key.
);

/// A recorded final response. It is immutable once stored, so threads can share it.
struct StoredResponse {
    int status = 0;
    std::string reason;
    http::Fields fields;       ///< End-to-end fields, excluding framing fields.
    http::Fields trailers;     ///< End-to-end trailer fields.
    std::string body;          ///< The whole body, if it is small enough to be stored inline.
    std::uint32_t chunks = 0;  ///< The number of separately stored chunks of a larger body.
    std::uint64_t body_bytes = 0;
    /// The span of the original request, if it was traced. It is used for span links and never sent to a client.
    http::SpanContext span;
    /// The encrypted form of the status line, fields and trailers. If it is set, they are empty and `body` is also
    /// encrypted. It is set only inside the store, which decrypts responses before returning them.
    std::string sealed_head;
};

struct Record {
    RecordId id{};
    std::string route;
    State state = State::in_flight;  ///< The state when the record was read, allowing for an expired lease or TTL.
    std::uint32_t attempt = 1;
    OwnerToken owner{};  ///< Owner of the latest attempt; secret, because it authorizes writes to the record.
    Fingerprint fingerprint;
    std::optional<GuardId> guard;  ///< The guard that each attempt must take, if any.
    std::int64_t created_ms = 0;
    std::int64_t lease_until_ms = 0;
    std::int64_t ttl_ms = 0;  ///< The TTL that applies to the record, whatever the route's current setting is.
    /// When the record expires, unless it awaits delivery or is written again. For a tombstone, this time has passed.
    std::int64_t expires_ms = 0;
    std::optional<std::int64_t> completed_ms;
    std::int64_t now_ms = 0;  ///< The store's time at the read, or 0 if unavailable.
    Cause cause;              ///< Empty while the record is in flight, and if it has the upstream's response.
    http::SpanContext trace;  ///< The trace of the latest attempt, without a span ID.
    std::shared_ptr<const StoredResponse> response;  ///< Set if and only if the state is completed.
    bool awaits_delivery = false;                    ///< An acknowledged request is queued for this record.
    /// The record did not come from the store, but describes a request that is in flight in this process. Only `state`
    /// and `fingerprint` are set.
    bool is_local = false;
    /// The output of encode_summary() for the first attempt. It is empty if none is stored or it cannot be decrypted,
    /// and may be empty in the result of a claim and in a cached record.
    std::string summary;
    /// The host name of the process that started the latest attempt. It is empty if that process did not record its
    /// name, and in a cached record.
    std::string instance;
};

using RecordPtr = std::shared_ptr<const Record>;

/// Returns true if the request of `record` was executed, so that the record changes only when it expires or is removed.
inline bool is_finished(const Record& record) {
    return record.state == State::completed || record.state == State::not_replayable;
}

}  // namespace oncegate::core
