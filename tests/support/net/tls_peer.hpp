#pragma once
// A TLS client or server that uses OpenSSL's blocking API and is independent of the code under test. Calls fail after
// a timeout. A call that waits for the code under test must run on a separate thread from the event loop.

#include <openssl/ssl.h>

#include <boost/asio/io_context.hpp>
#include <future>
#include <memory>
#include <string>
#include <vector>

#include "base/result.hpp"
#include "net/stream.hpp"
#include "support/net/test_certificates.hpp"
#include "support/run.hpp"

namespace oncegate::test {

class TlsPeer {
 public:
    enum class Role { client, server };

    struct Options {
        Role role = Role::client;
        std::string ca{};                 ///< A PEM file with trusted CAs. If empty, verification is disabled.
        CertificateFiles credentials{};   ///< An optional certificate to present.
        std::string server_name{};        ///< The SNI name to send.
        std::vector<std::string> alpn{};  ///< A client offers all of these protocols. A server selects the first.
        int min_version = TLS1_2_VERSION;
        int max_version = TLS1_3_VERSION;
        std::string tls12_ciphers{};  ///< If empty, OpenSSL's default list is used.
        SSL_SESSION* session = nullptr;
    };

    /// Takes ownership of a connected descriptor.
    TlsPeer(int descriptor, const Options& options);
    ~TlsPeer();
    TlsPeer(const TlsPeer&) = delete;
    TlsPeer& operator=(const TlsPeer&) = delete;

    /// Performs the handshake. Returns an empty string on success, or OpenSSL's error reason.
    std::string handshake();

    void write(const std::string& text);
    /// Reads exactly `bytes` bytes.
    std::string read(std::size_t bytes);

    /// How the other side closed the connection.
    enum class End { close_notify, truncated, error };
    /// Discards input until the connection ends.
    End wait_end();
    /// Returns OpenSSL's reason for the error that ended wait_end().
    const std::string& error() const { return error_; }

    void close_notify();
    /// Half-closes the socket without sending close_notify.
    void half_close();
    /// Schedules a key update for the next write and requests one from the other side. Does nothing while an earlier
    /// request is outstanding, because RFC 9846, section 4.7.3 forbids a second one.
    void update_keys();
    void reset();

    int version() const;
    bool resumed() const;
    std::string alpn_protocol() const;
    /// Returns the SNI name that the client sent, or an empty string.
    std::string sni_name() const;
    /// Returns the common name of the other side's certificate, or an empty string.
    std::string peer_common_name() const;
    /// Returns the session for resumption. The caller must free it with SSL_SESSION_free. In TLS 1.3, the session
    /// ticket is available only after a read.
    SSL_SESSION* session();
    int descriptor() const { return descriptor_; }

 private:
    struct State;
    int descriptor_;
    std::unique_ptr<State> state_;
    std::string error_;
};

/// A loopback connection: a stream for the code under test, a descriptor for the peer.
struct Loopback {
    explicit Loopback(boost::asio::io_context& io);
    std::unique_ptr<net::Stream> stream;
    int descriptor = -1;
};

/// Runs `script` on a separate thread. The returned future delivers its result or exception.
template <class Script>
auto in_background(Script script) {
    return std::async(std::launch::async, std::move(script));
}

/// Both ends after a handshake that may have failed on either side.
struct Handshake {
    using Result = oncegate::Result<std::unique_ptr<net::Stream>, error_code>;

    /// `start` receives the transport and returns the handshake task of the code under test.
    template <class Start>
    Handshake(boost::asio::io_context& io, const TlsPeer::Options& options, Start start)
        : loopback(io), peer(loopback.descriptor, options) {
        auto background = in_background([this] { return peer.handshake(); });
        Result result = run(io, start(std::move(loopback.stream)));
        peer_error = background.get();
        if (result) {
            stream = std::move(*result);
        } else {
            error = result.error();
        }
    }

    Loopback loopback;
    TlsPeer peer;
    std::string peer_error;  ///< Empty if the handshake succeeded for the peer.
    error_code error;
    std::unique_ptr<net::Stream> stream;  ///< Null if the handshake failed.
};

}  // namespace oncegate::test
