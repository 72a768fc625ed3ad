#pragma once
// Finds the user of a request with the identity lookup (core/credentials/identity_lookup).

#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

/// Returns true if the route of `request` has an identity lookup, and the request has a token that it can send.
bool needs_lookup(const proxy::RequestContext& request);

/// Sets `keyed.identity.lookup` and `keyed.fingerprint.caller` from the cache, from the lookup of a concurrent request,
/// or else from its own. It never fails, and takes at most three seconds, apart from a wait for a service that is
/// restarting (core::waits_for_restart). Requires needs_lookup().
Task<void> look_up_user(Engine& engine, KeyedRequest& keyed);

/// The same with a lookup of its own, and without a wait for a restart.
Task<void> look_up_afresh(Engine& engine, KeyedRequest& keyed);

}  // namespace oncegate::idempotency
