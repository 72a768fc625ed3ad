#pragma once
// Closes a connection whose peer may still be sending (RFC 9112, section 9.6). Closing a socket with unread input sends
// a TCP reset, which can discard the response before the peer has read it.

#include "async/task.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::net {

/// Limits how long input is discarded after the last response. There is no size limit, because many clients read the
/// response only after they have sent the entire request.
struct LingerTimeouts {
    milliseconds idle;  ///< The maximum time between two reads.
    milliseconds total;
};

/// Shuts down the sending side, discards input until the peer closes or a timeout expires, and then closes the
/// connection. The caller may shorten `timeouts` while the task is running.
Task<void> lingering_close(BufferedStream& connection, const LingerTimeouts& timeouts);

/// Discards input until the peer has received everything that was written, has closed the connection, or has received
/// nothing for `idle`.
Task<void> wait_until_delivered(BufferedStream& connection, milliseconds idle);

}  // namespace oncegate::net
