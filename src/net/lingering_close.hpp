#pragma once
// Closing a connection whose peer may still be sending (RFC 9112 §9.6): a plain close would answer the unread bytes
// with a reset, which can destroy the response before the peer has read it.

#include "async/task.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::net {

/// For how long a peer is read that has had its last answer. Many clients read only when they have sent everything,
/// however much that is: it is bounded by time alone.
struct Lingering {
    milliseconds quiet;  ///< between two reads
    milliseconds whole;
};

/// Half-closes, discards input until the peer closes or a limit expires, and then closes. The caller may shorten
/// `limits` in the meantime.
Task<void> lingering_close(BufferedStream& connection, const Lingering& limits);

}  // namespace oncegate::net
