#pragma once
// The HTTP/2 client.

#include <memory>

#include "codec/client_stream.hpp"

namespace oncegate::codec::http2 {

class ClientSession;

/// The maximum number of streams on one connection, even if the server allows more.
inline constexpr std::size_t max_client_streams = 100;

/// When the first write() of a stream sends the HEADERS frame.
enum class Start : std::uint8_t {
    queued,     ///< Together with the frames of other streams, which saves system calls.
    immediate,  ///< At once, so that the caller's checks are current. If the socket is already blocked, the stream is
                ///< refused.
};

/// A connection that carries several requests at once. Use it only on the event loop of its stream. Its streams may
/// outlive it: after its destruction, the connection closes when the last stream is destroyed.
class ClientConnection {
 public:
    /// Starts HTTP/2 on `connection` and waits up to `timeout` for the server's SETTINGS. Returns null if they do not
    /// arrive. The connection closes by itself after it has had no streams for `idle`.
    static Task<std::unique_ptr<ClientConnection>> open(net::BufferedStream connection, Timeout timeout, Timeout idle);

    explicit ClientConnection(std::shared_ptr<ClientSession> session) : session_(std::move(session)) {}
    ~ClientConnection();
    ClientConnection(const ClientConnection&) = delete;
    ClientConnection& operator=(const ClientConnection&) = delete;

    /// Reserves a stream. Returns null if `limit` streams are open, or if the connection cannot accept another one.
    std::unique_ptr<ClientStream> open_stream(std::size_t limit, Start start);

    /// Returns the number of streams that may be open at the same time.
    std::size_t max_streams() const;
    /// Returns false if the connection will never accept another stream.
    bool is_usable() const;
    const std::string& peer_address() const;

 private:
    std::shared_ptr<ClientSession> session_;
};

}  // namespace oncegate::codec::http2
