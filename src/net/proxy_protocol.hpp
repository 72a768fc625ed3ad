#pragma once
// Reads the PROXY protocol header that a TCP balancer puts before everything else, TLS included, and makes the stream
// say who the client is. What it looks like is core/proxy_protocol's to know.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "async/task.hpp"
#include "net/stream.hpp"

namespace oncegate::net {

/// Takes exactly the header off the stream, under its deadline; the stream's peer_address() is the client's afterwards
/// (unchanged for LOCAL and UNKNOWN). invalid_argument when there is no valid header: the connection cannot be used.
Task<error_code> read_proxy_header(Stream& stream);

/// What is known of a header from its first bytes.
struct ProxyHeader {
    enum class Status : std::uint8_t { incomplete, complete, malformed };
    Status status = Status::malformed;

    /// incomplete: at least so many bytes more belong to the header, so that reading them takes nothing of what
    /// follows.
    std::size_t missing = 0;

    /// complete: the client's address without port, IPv4 when it is IPv4-mapped; nothing when the balancer speaks for
    /// itself or does not know (LOCAL, UNKNOWN, a unix socket, UDP).
    std::optional<std::string> client;
};

/// The longest header that is taken: version 2 with its extensions (they are skipped).
constexpr std::size_t longest_proxy_header = 16 + 4096;

/// `bytes` is what was read so far, and never more than the header: read `missing` bytes and ask again.
ProxyHeader parse_proxy_header(std::string_view bytes);

}  // namespace oncegate::net
