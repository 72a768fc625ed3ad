#pragma once
// Decides which concurrency limit applies to a keyed request (`max_in_flight_per_scope`).

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "core/credentials/caller.hpp"

namespace oncegate::core {

struct ScopeLimit {
    std::uint64_t group = 0;  ///< Requests with the same value are counted together.
    std::size_t requests = 0;
};

/// Returns the limit for the result of read_caller(), or nullopt if it has none. `upstream` and `pool_size` are
/// the name and the `max_connections` of the route's upstream.
///
/// `auto` gives each caller half of the pool, across all routes and paths. It does not limit anonymous callers, because
/// they share one scope, and the limit would only reduce the capacity of the route.
///
/// Anyone can send an unverified scope value, so requests that have one are counted together only if their credentials
/// are also equal.
std::optional<ScopeLimit> scope_limit(const Caller& caller, const std::string& upstream, std::size_t pool_size);

}  // namespace oncegate::core
