#pragma once
// The server side of a request, and the interface that the proxy, the admin API and the demo implement.

#include "codec/stream.hpp"

namespace oncegate::codec {

struct PeerInfo {
    std::string_view address;  ///< An IP address without a port, or empty for a unix socket.
    bool encrypted = false;
    const net::PeerCertificate* certificate = nullptr;  ///< The verified client certificate, if there is one.
};

/// A received request. The first read() sends 100 Continue if the client expects it (RFC 9110, section 10.1.1).
class ServerStream : public Stream {
 public:
    virtual const http::RequestHead& request() const = 0;
    virtual PeerInfo peer() const = 0;

    /// Sends a 1xx response other than 101. Does nothing for an HTTP/1.0 client or for a duplicate 100 Continue.
    virtual Task<void> send_informational(http::ResponseHead head, Timeout idle) = 0;
    /// Sets the head of the final or 101 response; the next write() sends it. A Content-Length field in `head` keeps
    /// its position and the case of its name, but its value is replaced by `length`. If the response cannot have a
    /// body, the stream discards the data of all writes.
    virtual void start_response(http::ResponseHead head, BodyLength length) = 0;
    /// Returns the number of bytes sent for this request, including heads.
    virtual std::uint64_t bytes_sent() const = 0;

    /// Aborts the response so that the client cannot mistake it for a complete one.
    virtual void reset() = 0;
    /// Stops accepting further requests on the connection.
    virtual void close_after_response() = 0;
    /// Waits until the client abandons the request or the caller is cancelled. In HTTP/1, no read may be pending.
    virtual Task<void> wait_disconnect() = 0;
};

struct ServerLimits {
    std::size_t head_bytes = 32U << 10;
    Timeout head{10'000};               ///< The time allowed for the first request to start, and for reading each head.
    Timeout keep_alive{60'000};         ///< The idle timeout between requests.
    Timeout body_idle{10'000};          ///< The idle timeout for discarding a body that the handler did not read.
    std::uint64_t min_body_rate = 256;  ///< The minimum bytes per second of a request body, or 0 (see MinimumRate).
    Timeout write_idle{30'000};         ///< The time for which the client may stop reading from an HTTP/2 connection.
};

/// Produces the responses to the requests that a server connection receives.
class RequestHandler {
 public:
    virtual ~RequestHandler() = default;

    /// Returns the current limits. The server calls it for each request, so that a reload applies to open connections.
    virtual ServerLimits limits() const { return {}; }
    /// Sends one final response or resets the stream.
    virtual Task<void> handle(ServerStream& stream) = 0;
    /// Sends the error response for a request that cannot be served. `stream.request()` is empty unless the error
    /// concerns only the length of the body. The connection closes afterwards.
    virtual Task<void> reject(ServerStream& stream, StreamError error) = 0;
};

}  // namespace oncegate::codec
