#pragma once
// Sends one identity lookup and reads its response. Lookups have their own connections, because a slow one would
// otherwise keep a payment waiting for the pool.

#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

/// The time for connecting and for the whole response.
inline constexpr std::chrono::seconds lookup_timeout{2};

struct LookupOutcome {
    LookedUpUser found;
    std::string cause = {};      ///< Why the lookup has named no user. It completes a sentence after "because".
    std::string challenge = {};  ///< As in RequestIdentity.
};

/// Returns the lookup with its trace and the headers that can affect its result. A header that the route sets may be
/// one.
http::RequestHead lookup_head(const proxy::RequestContext& request);

/// Waits for a turn, and sends `head`, a result of lookup_head(). It does not wait for a service that is restarting.
Task<LookupOutcome> send_lookup(LookupTurns& turns, const proxy::RequestContext& request, http::RequestHead head);

}  // namespace oncegate::idempotency
