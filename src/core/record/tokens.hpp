#pragma once
// The values that identify an attempt to the store, to the upstream and to the services that the upstream calls.
// - The owner token identifies the owner of a claim (see store::FencingToken).
// - The attempt token is sent in the Idempotency-Token header if `expose_token` is set. The upstream uses it to write
//   checkpoints or its response to the store. It becomes invalid when another attempt takes over the key.
// - A derived key is the same for every attempt of a request, so that other services can deduplicate the calls too.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "core/record/record.hpp"

namespace oncegate::core {

/// Returns four bytes of big-endian Unix time followed by twelve random bytes. The time prefix keeps inserts at the end
/// of a database index. Thread-safe. Throws std::runtime_error if the random number generator fails.
OwnerToken new_owner_token(std::chrono::system_clock::time_point now);

/// Encodes a token as unpadded base64url (RFC 4648 §5). The random bytes in `owner` make it unguessable.
std::string attempt_token(const RecordId& id, const OwnerToken& owner, std::uint32_t attempt);

/// A decoded token. The caller must check it against the stored record and compare `owner` in constant time.
struct AttemptId {
    RecordId id{};
    OwnerToken owner{};
    std::uint32_t attempt = 0;
};

/// Decodes a token. Returns nullopt for anything but the canonical encoding, so each attempt has exactly one token.
std::optional<AttemptId> read_attempt_token(std::string_view token);

/// Derives a version 8 UUID (RFC 9562 §5.8) from the record's ID, its creation time and a caller-chosen name for the
/// call. The SQL function `derived_key` must return the same value.
std::string derived_key(const RecordId& id, std::int64_t created_ms, std::string_view name);

}  // namespace oncegate::core
