#pragma once
// The HTTP/2 server.

#include <memory>

#include "codec/stream.hpp"

namespace oncegate::codec::http2 {

/// The first line of a client's connection preface (RFC 9113, section 3.4).
inline constexpr std::string_view preface_start = "PRI * HTTP/2.0\r\n";

class ServerSession;

/// Serves the requests of one connection concurrently. Use it only on the event loop of its stream.
class ServerConnection {
 public:
    /// `connection` may hold buffered input, starting with the preface. `handler` must outlive the object.
    ServerConnection(net::BufferedStream connection, RequestHandler& handler);
    ~ServerConnection();

    /// Serves requests until the connection has closed and all handlers have returned. An exception from the handler
    /// resets its stream, and is rethrown at the end.
    Task<void> serve();
    /// Sends a GOAWAY that tells the client that no request was processed. Call this before serve().
    void refuse();
    /// Sends GOAWAY and refuses new streams (RFC 9113, section 6.8). serve() returns when the open ones have finished.
    void drain();

 private:
    std::unique_ptr<ServerSession> session_;
};

}  // namespace oncegate::codec::http2
