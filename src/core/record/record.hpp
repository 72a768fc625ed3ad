#pragma once
// The stored state of one key. ARCHITECTURE.md describes the states under "Record states".
// Times are in milliseconds since 1970 on the clock of the store; no other clock is ever compared
// with them.

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "core/key/fingerprint.hpp"
#include "http/message.hpp"
#include "http/span_context.hpp"

namespace oncegate::core {

/// SHA-256 over the length-prefixed scope parts and the key (identify()): the only thing a record is found by.
using RecordId = std::array<std::uint8_t, 32>;

/// For tables of ids. They begin alike within a scope (prefix_of), so bytes from behind that are taken.
struct RecordIdHash {
    std::size_t operator()(const RecordId& id) const noexcept {
        std::size_t hash = 0;
        std::memcpy(&hash, id.data() + 16, sizeof hash);
        return hash;
    }
};

/// Unguessable name of one claim, made by the claimant. Every change of a record carries it.
using OwnerToken = std::array<std::uint8_t, 16>;

enum class State : std::uint8_t {
    in_flight,       ///< an owner holds it and its lease has not passed
    unknown,         ///< marked so, or in flight with the lease passed: the request may have been executed
    completed,       ///< the response is recorded
    not_replayable,  ///< executed, but the response is not kept (too large, or no-store)
    tombstone,       ///< past its ttl, and only remembered
};

/// A recorded final response. Immutable once stored, hence shared freely between threads.
struct StoredResponse {
    int status = 0;
    std::string reason;
    http::Fields fields;       ///< end-to-end fields only, framing fields left out
    std::string body;          ///< the whole body, when it was small enough to lie in the record itself
    std::uint32_t chunks = 0;  ///< else how many chunks hold it, read one by one
    std::uint64_t body_bytes = 0;
    /// Of the request that brought it, where that was traced: for links between traces alone, never for a client.
    http::SpanContext span;
    /// Status, reason and fields when they are sealed: they are then not set, and `body` is sealed too. Nobody above
    /// the store that seals and opens records sees any.
    std::string sealed_head;
};

struct Record {
    RecordId id{};
    std::string route;
    State state = State::in_flight;  ///< as judged by the store's clock when it was read
    std::uint32_t attempt = 1;
    OwnerToken owner{};  ///< of the last attempt; a secret: whoever knows it can settle the record
    Fingerprint fingerprint;
    std::int64_t created_ms = 0;
    std::int64_t lease_until_ms = 0;
    std::int64_t expires_ms = 0;
    std::optional<std::int64_t> completed_ms;
    std::int64_t now_ms = 0;                         ///< the store's time when it was read; 0: not known
    std::string reason;                              ///< why it is unknown or not replayable, or who completed it
    http::SpanContext trace;                         ///< of the request that was forwarded last, without its span
    std::shared_ptr<const StoredResponse> response;  ///< present exactly when completed
    bool upstream_committed = false;                 ///< the upstream, not the proxy, stored the response
};

}  // namespace oncegate::core
