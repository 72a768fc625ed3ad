#pragma once
// Connection settings shared by the configuration and the network layers.

#include <chrono>
#include <cstdint>
#include <string>

namespace oncegate::base {

struct Endpoint {
    std::string host;  ///< Name or address; IPv6 without brackets.
    std::uint16_t port = 80;
    std::string authority;  ///< Value for the Host header.
    enum class Scheme : std::uint8_t { http, https };
    Scheme scheme = Scheme::http;
    std::string unix_path;  ///< Path of a unix socket, or empty for TCP.

    bool is_https() const { return scheme == Scheme::https; }
    friend bool operator==(const Endpoint&, const Endpoint&) = default;
};

/// The address on which a TCP socket listens.
struct BindAddress {
    std::string host;  ///< The IP address in canonical form, or empty to listen on all IPv4 and IPv6 addresses.
    std::uint16_t port = 0;
};

/// The HTTP version for an upstream. `automatic` negotiates it with ALPN, and uses HTTP/1.1 without TLS.
enum class Protocol : std::uint8_t { http1, http2, automatic };

/// The HTTP versions that a listener accepts.
struct Protocols {
    bool http1 = true;
    bool http2 = true;

    friend bool operator==(const Protocols&, const Protocols&) = default;
};

/// Passive health check settings. After `failures` consecutive failed requests, a server is ejected (removed from load
/// balancing) for the duration `time`.
struct Ejection {
    unsigned failures = 3;  ///< If 0, servers are never removed from load balancing because of failed requests.
    std::chrono::milliseconds time{10'000};

    friend bool operator==(const Ejection&, const Ejection&) = default;
};

/// Specifies whether a TLS listener requests or requires a client certificate.
enum class ClientAuth : std::uint8_t { none, optional, required };

}  // namespace oncegate::base
