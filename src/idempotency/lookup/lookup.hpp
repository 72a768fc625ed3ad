#pragma once
// Sends the identity lookup (core/credentials/identity_lookup).

#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

/// Returns true if the route of `request` has an identity lookup, and the request has a token that it can send.
bool needs_lookup(const proxy::RequestContext& request);

/// Sets `keyed.identity.lookup` and `keyed.fingerprint.caller` from the cache, from the lookup of a concurrent request,
/// or else with look_up_afresh(). It takes at most two seconds, and never fails. Requires needs_lookup().
Task<void> look_up_user(Engine& engine, KeyedRequest& keyed);

/// The same with a lookup that is sent now.
Task<void> look_up_afresh(Engine& engine, KeyedRequest& keyed);

}  // namespace oncegate::idempotency
