#pragma once
// The attempt token, which the proxy sends in the Idempotency-Token header if `expose_token` is set. The upstream uses
// it to write checkpoints or its response to the store. The token is unguessable and identifies one attempt on one
// record, so it becomes invalid when another attempt takes over the key.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "core/record/record.hpp"

namespace oncegate::core {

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

}  // namespace oncegate::core
