#pragma once
// The PROXY protocol, versions 1 and 2. A TCP load balancer uses it to pass the client address in a header that
// precedes all other data, including the TLS handshake.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "async/task.hpp"
#include "net/stream.hpp"

namespace oncegate::net {

/// Reads the header, but no data after it, and sets the stream's peer_address() to the client address if there is one.
/// The stream's deadline applies. Returns invalid_argument for a malformed header; the caller must then close the
/// stream.
Task<error_code> read_proxy_header(Stream& stream);

/// The result of parsing a complete or partial header.
struct ProxyHeader {
    enum class Status : std::uint8_t { incomplete, complete, malformed };
    Status status = Status::malformed;

    /// If the header is incomplete, the number of bytes that the caller can read without passing its end.
    std::size_t missing = 0;

    /// If the header is complete, the client address without the port. IPv4-mapped addresses are converted to IPv4.
    /// It is nullopt for LOCAL, UNKNOWN, unix socket and UDP headers.
    std::optional<std::string> client;
};

/// The maximum header size, including version 2 extensions, which are ignored.
constexpr std::size_t max_proxy_header_bytes = 16 + 4096;

/// Parses the bytes read so far, which must not extend past the header. If the result is incomplete, the caller reads
/// `missing` more bytes and calls this function again.
ProxyHeader parse_proxy_header(std::string_view bytes);

}  // namespace oncegate::net
