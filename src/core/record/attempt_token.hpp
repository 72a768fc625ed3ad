#pragma once
// The name of one attempt, as the upstream gets it in Idempotency-Token (`expose_token`): unguessable, and
// bound to the record and the attempt, so that it fences off an attempt that was taken over.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "core/record/record.hpp"

namespace oncegate::core {

/// Opaque text of base64url characters (RFC 4648 §5, no padding). `owner` makes it unguessable.
std::string attempt_token(const RecordId& id, const OwnerToken& owner, std::uint32_t attempt);

/// What a token says. Whether the attempt has a say is the store's to tell; compare `owner` in constant time.
struct AttemptId {
    RecordId id{};
    OwnerToken owner{};
    std::uint32_t attempt = 0;
};

/// Reads what attempt_token() wrote, and nothing else: an attempt has one name.
std::optional<AttemptId> read_attempt_token(std::string_view token);

}  // namespace oncegate::core
