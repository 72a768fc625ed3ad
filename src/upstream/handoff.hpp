#pragma once
// Starts a keyed request without sending enough of it to be executed.
//
// A server that shuts down closes the connections that it has not read from. If a whole request was written to such a
// connection, the proxy cannot tell this from a crash in the handler, and the outcome is unknown. A handoff therefore
// waits for evidence that the server is reading. The wait only makes unknown outcomes rare; safety depends on
// http::send_state_after() alone.

#include "http/handoff.hpp"
#include "upstream/pool.hpp"

namespace oncegate::upstream {

struct HandoffTimeouts {
    codec::Timeout accept;  ///< The maximum time in the server's accept queue.
    codec::Timeout read;    ///< The maximum wait for the server to read the first byte.
};

/// The result of hand_off(). In every case, the server may have closed the connection.
enum class HandoffResult : std::uint8_t {
    ready,
    unconfirmed,   ///< The wait expired, or `confirm` is unavailable. The caller should send the request anyway.
    stale,         ///< The server did not read from a pooled connection. The caller should open a new one.
    not_accepted,  ///< The server did not accept the connection in time.
};

/// Returns the idle connections that a keyed request may use with `mode`.
Reuse reuse_for(http::Handoff mode);

/// Sends the part of the request that `mode` allows and waits for the server. The caller must have called
/// start_request(). The connection must use HTTP/1.1, and `mode` must not be `reuse`.
Task<HandoffResult> hand_off(PooledConnection& connection, http::Handoff mode, HandoffTimeouts timeouts);

}  // namespace oncegate::upstream
