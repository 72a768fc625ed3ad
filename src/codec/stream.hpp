#pragma once
// The protocol-neutral view of one request and its response, from the client side and from the server side. It exposes
// no socket, transfer coding or keep-alive state. The proxy, the admin API and the demo implement RequestHandler.

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string_view>

#include "async/overload.hpp"
#include "async/task.hpp"
#include "base/result.hpp"
#include "http/message.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::codec {

/// The size of a body in bytes, or nullopt if it is not known in advance.
using BodyLength = std::optional<std::uint64_t>;

struct BodyPart {
    std::string_view data;
    bool last = false;
};

struct StreamError {
    enum class Kind : std::uint8_t {
        closed,     ///< The peer closed the connection before the first byte of the message.
        truncated,  ///< The peer closed the connection before the end of the message.
        timeout,
        malformed,
    };
    Kind kind = Kind::closed;
    std::string_view detail = {};  ///< A constant error message. It never contains received data.
    int status = 400;              ///< The status to respond with if the error occurred in a request.
};

inline StreamError malformed(std::string_view detail, int status = 400) {
    return {StreamError::Kind::malformed, detail, status};
}

using ReadResult = Result<BodyPart, StreamError>;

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
    /// the call waits for `min_bytes` or for the rest of the body. The data is valid until the next read, whatever
    /// else is called in between. After an error, all later reads fail, except that a ClientStream can continue after a
    /// timeout.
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
    /// Reading from it counts as a read of this stream.
    virtual net::BufferedStream& upgraded() = 0;
};

using HeadResult = Result<http::ResponseHead, StreamError>;

/// Sends one request to a server and reads its response.
class ClientStream : public Stream {
 public:
    /// Sets the request line and headers, which the next write() sends. If `length` is zero, `Content-Length: 0` is
    /// sent only if `head` already has a Content-Length field. `head` must stay valid until that write has started.
    virtual void start_request(const http::RequestHead& head, BodyLength length) = 0;
    /// Reads the next response head, which may be informational (1xx). `timeout` is measured from when the request was
    /// fully sent, not from this call. After a timeout, the caller may call again with a larger value.
    virtual Task<HeadResult> read_head(Timeout timeout) = 0;
    /// Reports whether the server may have processed the request. The result is final once no write is in progress.
    virtual http::SendState send_state() const = 0;
    /// Returns the name of the field that made the response malformed, or an empty view if that is unknown. The name
    /// is short and printable, so that it can be logged.
    virtual std::string_view invalid_field() const { return {}; }
    /// Returns true if the server has shown that it uses HTTP, with a status line for this request or with the SETTINGS
    /// of its HTTP/2 connection.
    virtual bool is_http_server() const { return true; }
};

struct PeerInfo {
    std::string_view address;  ///< An IP address without a port, or empty for a unix socket.
    bool encrypted = false;
    const net::PeerCertificate* certificate = nullptr;  ///< The verified client certificate, if there is one.
};

/// The method and target of an invalid request, for diagnostics only. Each can be empty, truncated or arbitrary bytes.
struct RequestLine {
    std::string_view method;
    std::string_view target;
};

/// A received request. The first read() sends 100 Continue if the client expects it (RFC 9110, section 10.1.1).
class ServerStream : public Stream {
 public:
    virtual const http::RequestHead& request() const = 0;
    /// Returns the start of the head that was discarded. Call it only if request() is empty.
    virtual RequestLine discarded_line() const { return {}; }
    virtual PeerInfo peer() const = 0;

    /// Sends a 1xx response other than 101. Does nothing for an HTTP/1.0 client or for a duplicate 100 Continue.
    virtual Task<void> send_informational(http::ResponseHead head, Timeout idle) = 0;
    /// Sets the head of the final or 101 response; the next write() sends it. A Content-Length field in `head` keeps
    /// its position and the case of its name, but its value is replaced by `length`. If the response cannot have a
    /// body, the stream discards the data of all writes.
    virtual void start_response(http::ResponseHead head, BodyLength length) = 0;
    /// Returns the number of bytes sent for this request, including heads.
    virtual std::uint64_t bytes_sent() const = 0;

    /// Returns true if a read or a write waits for the client, or if the connection has been upgraded.
    virtual bool waits_for_client() const = 0;

    /// Aborts the response so that the client cannot mistake it for a complete one.
    virtual void reset() = 0;
    /// Stops accepting further requests on the connection.
    virtual void close_after_response() = 0;
    /// Waits until the client abandons the request or the caller is cancelled. In HTTP/1, no read may be pending.
    ///
    /// An HTTP/1 client that has disabled keep-alive may close its side of the connection and still read the response.
    /// That looks the same as a disconnect, and counts as one after `half_close_grace`, or never if it is nullopt.
    virtual Task<void> wait_disconnect(std::optional<Timeout> half_close_grace) = 0;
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
    /// Returns the consumer whose turns the connection uses and whose account holds its buffers, or null.
    virtual async::Consumer* consumer() { return nullptr; }

    /// Sends one final response or resets the stream.
    virtual Task<void> handle(ServerStream& stream) = 0;
    /// Sends the error response for a request that cannot be served. `stream.request()` is empty unless the error
    /// concerns only the length of the body. The connection closes afterwards.
    virtual Task<void> reject(ServerStream& stream, StreamError error) = 0;
    /// Reports that an HTTP/2 stream or connection was refused without a response, a handle() or a reject().
    virtual void on_refused(RequestLine /*line*/, std::string_view /*reason*/) {}
};

/// Enforces a minimum transfer rate for a body by shortening its idle timeout. Waiting for the sender increases the
/// lag, and received bytes reduce it. The lag is never negative, so a fast start does not permit a slow transfer later.
class MinimumRate {
 public:
    /// A rate of 0 disables the limit.
    explicit MinimumRate(std::uint64_t bytes_per_second) : rate_(bytes_per_second) {}

    /// Adds time that was spent waiting for the sender. Time in which the receiver did not read must not be added.
    void add_wait(std::chrono::nanoseconds time) { lag_ += time; }

    /// Returns the timeout of the next wait, which is `idle` minus the lag. `received` is the total body size so far.
    std::chrono::milliseconds next_timeout(std::chrono::milliseconds idle, std::uint64_t received) {
        if (rate_ == 0) return idle;
        const Seconds credit(static_cast<double>(received - received_) / static_cast<double>(rate_));
        received_ = received;
        // A wait can exceed `idle` while a response is being written, because each write restarts the timeout.
        lag_ = std::max(std::min<Seconds>(lag_, idle) - credit, Seconds(0));
        return idle - std::chrono::round<std::chrono::milliseconds>(lag_);
    }

 private:
    using Seconds = std::chrono::duration<double>;

    std::uint64_t rate_;
    std::uint64_t received_ = 0;
    Seconds lag_{0};
};

}  // namespace oncegate::codec
