#pragma once
// Opens a TCP or unix socket connection to an upstream server. It resolves the host name, tries each address until one
// accepts, and performs the TLS handshake for https. It never sends request data.

#include <memory>
#include <string>

#include "async/task.hpp"
#include "base/clock.hpp"
#include "base/endpoint.hpp"
#include "base/result.hpp"
#include "net/resolver.hpp"
#include "net/stream.hpp"
#include "net/tls/client_context.hpp"

namespace oncegate::upstream {

/// The reason why a connection could not be established.
struct ConnectError {
    enum class Kind : std::uint8_t { unresolved, refused, timed_out, tls_failed };
    Kind kind = Kind::refused;
    error_code cause;  ///< The underlying socket, DNS or TLS error.

    /// Returns true if this host ran out of descriptors, ports or memory. Such errors do not affect server health.
    bool is_local() const;
    /// Returns a message for the error log, such as "the TLS handshake failed: certificate has expired".
    std::string text() const;
};

struct ConnectorOptions {
    std::shared_ptr<const net::TlsClient> tls;  ///< Required only for https servers.
    std::string tls_server_name;                ///< If empty, the server's host name is used.
    net::Resolver::Lookup lookup;               ///< If empty, the system resolver is used.
};

/// Opens connections to upstream servers. Not thread-safe. The connector must outlive pending connect() calls.
class Connector {
 public:
    Connector(Executor executor, ConnectorOptions options);

    /// Connects to `server`. `timeout` covers the DNS lookup, all connection attempts and the TLS handshake. The
    /// remaining time is divided among the untried addresses, so one unresponsive address cannot use all of it.
    /// `protocol` selects what a TLS handshake offers through ALPN. If `address` is not empty, it replaces the DNS
    /// lookup, and TLS still uses the server's name.
    Task<Result<std::unique_ptr<net::Stream>, ConnectError>> connect(const base::Endpoint& server,
                                                                     std::chrono::milliseconds timeout,
                                                                     base::Protocol protocol = base::Protocol::http1,
                                                                     std::string address = {});

 private:
    using clock = base::SteadyClock;
    using ConnectResult = Result<std::unique_ptr<net::Stream>, ConnectError>;
    Task<ConnectResult> open_tcp(const std::string& host, std::uint16_t port, std::chrono::milliseconds timeout);
    Task<ConnectResult> open_unix(const std::string& path, std::chrono::milliseconds timeout);

    Executor executor_;
    ConnectorOptions options_;
    net::Resolver resolver_;
};

}  // namespace oncegate::upstream
