#pragma once
// Decides whether a request may claim its key now.

#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

enum class Limit : std::uint8_t { scope, outage };
/// The reason for which a request may not claim its key. It can still receive a replay.
using Obstacle = std::variant<async::Resource, Limit>;

/// Applies the budgets, `max_in_flight_per_scope` and, unless `is_takeover`, the upstream's health check. Returns the
/// permit that the attempt must hold, which is null if the caller has no limit.
Result<async::KeyedLimiter::Permit, Obstacle> admit(SharedState& shared, const KeyedRequest& keyed, bool is_takeover);

/// Counts and logs the refusal of a request, and returns its error.
proxy::Rejection refuse(proxy::RequestContext& request, Obstacle obstacle);

}  // namespace oncegate::idempotency
