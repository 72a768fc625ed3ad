#pragma once
// The HTTP/2 client.

#include <memory>

#include "codec/stream.hpp"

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

/// What a connection carries.
struct StreamRules {
    /// The maximum number of streams. A stream that was reset counts for the rest of the connection's life, because
    /// the server may count it until its handler returns, and because servers close a connection after many resets.
    std::size_t limit = 1;
    Start start = Start::queued;
};

/// The time that a server has to acknowledge a PING.
inline constexpr Timeout ping_timeout{1'000};

/// A stream that is reserved for one request.
class RequestStream : public ClientStream {
 public:
    enum class Ping : std::uint8_t { acknowledged, unanswered, closing };

    /// Checks that the connection is alive, within `ping_timeout`. After any result but `acknowledged`, the connection
    /// accepts no new streams, and the caller must destroy this one. The requests in progress continue, because the
    /// server may only be paused.
    virtual Task<Ping> ping() = 0;
    /// Returns true if the caller must call ping() before it sends the request. See ClientConnection::is_silent().
    virtual bool needs_ping() const = 0;
    /// Makes the connection accept no new streams, and close after the last of its current streams.
    virtual void retire_connection() = 0;
};

/// A connection that carries several requests at once. Use it only on the event loop of its stream. Its streams may
/// outlive it: after its destruction, the connection closes when the last stream is destroyed.
class ClientConnection {
 public:
    /// Starts HTTP/2 on `connection` and waits up to `timeout` for the server's SETTINGS. Returns null if they do not
    /// arrive. The connection closes by itself after it has had no streams for `idle`.
    static Task<std::unique_ptr<ClientConnection>> open(net::BufferedStream connection, StreamRules rules,
                                                        Timeout timeout, Timeout idle);

    explicit ClientConnection(std::shared_ptr<ClientSession> session) : session_(std::move(session)) {}
    ~ClientConnection();
    ClientConnection(const ClientConnection&) = delete;
    ClientConnection& operator=(const ClientConnection&) = delete;

    /// Reserves a stream. Returns null if the connection cannot accept another one.
    std::unique_ptr<RequestStream> open_stream();

    /// Returns the number of streams that may be open at the same time.
    std::size_t max_streams() const;
    /// Returns false if the connection will never accept another stream.
    bool is_usable() const;
    /// Returns true if nothing has arrived recently, so that the server or the network path may have failed.
    bool is_silent() const;
    bool has_streams() const;

 private:
    std::shared_ptr<ClientSession> session_;
};

}  // namespace oncegate::codec::http2
