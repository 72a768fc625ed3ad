#pragma once
// One connection to one server of an upstream within a limit: name to addresses, each address in turn until one
// answers, and for https the TLS handshake. Unix sockets likewise. Nothing of a request is sent here.

#include <memory>
#include <string>

#include "async/task.hpp"
#include "base/endpoint.hpp"
#include "base/result.hpp"
#include "net/resolver.hpp"
#include "net/stream.hpp"
#include "net/tls/client_context.hpp"

namespace oncegate::upstream {

/// Why nothing answered.
struct ConnectError {
    enum class Kind : std::uint8_t { unresolved, refused, timed_out, tls_failed };
    Kind kind = Kind::refused;
    error_code cause;  ///< what the system, the look-up or OpenSSL said

    /// It was this machine that could not (descriptors, ports, memory): it says nothing about the server.
    bool is_local() const;
    /// For the operator's log: "the TLS handshake failed: certificate verify failed".
    std::string text() const;
};

struct ConnectorOptions {
    std::shared_ptr<const net::TlsClient> tls;  ///< for https servers; may be null when there are none
    std::string tls_server_name;                ///< empty: the server's host
    net::Resolver::LookUp look_up;              ///< empty: the system's
};

/// Not thread-safe; must outlive the connects under way.
class Connector {
 public:
    Connector(Executor executor, ConnectorOptions options);

    /// `limit` covers the look-up, all addresses and the handshake together. An address that gives no answer gets no
    /// more than its share of what is left, so that the others have theirs.
    Task<Result<std::unique_ptr<net::Stream>, ConnectError>> connect(const base::Endpoint& server,
                                                                     std::chrono::milliseconds limit);

    net::Resolver& resolver() { return resolver_; }

 private:
    using clock = std::chrono::steady_clock;
    using Connected = Result<std::unique_ptr<net::Stream>, ConnectError>;
    Task<Connected> open_tcp(const base::Endpoint& server, std::chrono::milliseconds limit);
    Task<Connected> open_unix(const std::string& path, std::chrono::milliseconds limit);

    Executor executor_;
    ConnectorOptions options_;
    net::Resolver resolver_;
};

}  // namespace oncegate::upstream
