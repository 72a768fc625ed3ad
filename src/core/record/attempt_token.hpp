#pragma once
// The fencing token that the upstream receives in Idempotency-Token (`expose_token`). It is unguessable and bound to
// one attempt on one record, so a takeover invalidates it.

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
