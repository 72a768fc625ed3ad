#pragma once
// The HTTP/1.x server loop. Every listener uses it.

#include <memory>

#include "codec/stream.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::codec::http1 {

/// Serves the requests of one connection in order. Use it only on the event loop of its stream.
class ServerConnection {
 public:
    /// During a graceful shutdown (drain), a newly accepted connection has this long to start its first request.
    static constexpr Timeout drain_grace{500};

    /// `handler` must outlive the connection.
    ServerConnection(net::BufferedStream connection, RequestHandler& handler)
        : connection_(std::move(connection)), handler_(handler) {}
    ServerConnection(std::unique_ptr<net::Stream> stream, RequestHandler& handler)
        : ServerConnection(net::BufferedStream(std::move(stream)), handler) {}

    /// Serves requests until the connection must close. Exceptions from the handler propagate.
    Task<void> serve();
    /// Sends the handler's error response for `error` without reading a request. Call this instead of serve().
    Task<void> reject(StreamError error);
    /// Closes the connection gracefully, so that a TCP reset cannot discard an unread response (RFC 9112, section 9.6).
    Task<void> close();
    /// Makes serve() return after the current request, or immediately if the connection is idle.
    void drain();

 private:
    enum class State : std::uint8_t { fresh, idle, busy, responded_last, broken, lingering };

    Task<State> serve_request();

    net::BufferedStream connection_;
    RequestHandler& handler_;
    net::LingerTimeouts linger_timeouts_{std::chrono::seconds(5), std::chrono::seconds(30)};
    State state_ = State::fresh;
    bool draining_ = false;
};

}  // namespace oncegate::codec::http1
