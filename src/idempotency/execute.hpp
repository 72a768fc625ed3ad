#pragma once
// One attempt at a claimed key: its request goes to the upstream, and what comes back to the record and to the client.
// The same for a client that waits and for nobody (delivery.hpp).

#include "async/task.hpp"
#include "http/framing.hpp"
#include "http/message.hpp"
#include "idempotency/identity.hpp"
#include "idempotency/recorder.hpp"
#include "net/spool.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// What goes to the upstream, but for what names the attempt.
struct Outgoing {
    http::RequestHead head;
    http::Framing framing;
    const net::Spool& body;
    http::Fields trailers = {};
};

/// Sends `message` under the claim, at most once, and settles the record. What became of it is for callers that send
/// again by themselves.
Task<AttemptResult> attempt_held(proxy::RequestContext& request, const RequestIdentity& ticket, ActiveClaim held,
                                 Outgoing message);

}  // namespace oncegate::idempotency
