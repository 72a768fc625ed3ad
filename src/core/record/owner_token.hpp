#pragma once
// The name of one claim (store/operation.hpp, Hold).

#include <chrono>

#include "core/record/record.hpp"

namespace oncegate::core {

/// Four bytes of time (seconds since 1970, big-endian), so that an index over owners grows at its end, and twelve
/// random ones that nobody can guess. Any thread. Throws std::runtime_error when the system gives no randomness.
core::OwnerToken new_owner_token(std::chrono::system_clock::time_point now);

}  // namespace oncegate::core
