#pragma once
// The protocol-neutral view of one request and its response. It exposes no socket, transfer coding or keep-alive state.

#include <chrono>
#include <optional>

#include "async/task.hpp"
#include "codec/body.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::codec {

using Timeout = std::chrono::milliseconds;

/// Reads the body of the incoming message and writes the body of the outgoing one.
///
/// A stream belongs to one event loop. One read and one write may be in progress at the same time.
class Stream {
 public:
    virtual ~Stream() = default;

    /// Returns the length that the incoming message declares. A 304 or a response to HEAD may declare a length although
    /// its body is empty.
    virtual BodyLength declared_length() const = 0;
    /// Returns all available body data, waiting at most `idle` each time for more to arrive. If the length is known,
    /// the call waits for `min_bytes` or for the rest of the body. The data is valid until the next read. After an
    /// error, all later reads fail, except that a ClientStream can continue after a timeout.
    virtual Task<ReadResult> read(Timeout idle, std::size_t min_bytes) = 0;
    /// Like read(), but returns nullopt instead of waiting.
    virtual std::optional<ReadResult> try_read(std::size_t min_bytes) = 0;
    /// Returns the incoming trailer fields. They are complete after the last part has been read.
    virtual const http::Fields& trailers() const = 0;

    /// Sends `part`, preceded by the head if that has not been sent. An empty part sends only the head. The write fails
    /// if the peer accepts nothing for `idle`; later writes then do nothing.
    virtual Task<void> write(BodyPart part, Timeout idle) = 0;
    virtual bool write_failed() const = 0;
    /// Sets the trailer fields that follow the last part. They are dropped if the message cannot carry them.
    virtual void set_trailers(http::Fields trailers) = 0;

    /// Makes the operations in progress and all later reads fail.
    virtual void cancel() = 0;
    /// Returns the connection for raw I/O after a 101 response (RFC 9110, section 7.8). The caller does not own it.
    virtual net::BufferedStream& upgraded() = 0;
};

}  // namespace oncegate::codec
