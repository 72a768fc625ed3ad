#pragma once
// Adapts a net::Stream to a non-blocking OpenSSL BIO.

#include <cstdint>
#include <memory>

#include "net/stream.hpp"
#include "net/tls/handles.hpp"

namespace oncegate::net {

/// The stream that carries the TLS records. The object must not be moved while a BIO points to it.
struct TlsTransport {
    std::unique_ptr<Stream> stream;
    error_code error;              ///< The last I/O error other than would_block.
    std::uint64_t bytes_sent = 0;  ///< Includes the handshake and record framing.
    bool drained = false;          ///< The last read did not fill its buffer, so the next one would probably block.

    /// Creates a BIO that uses this transport. Throws std::bad_alloc.
    Openssl<BIO> make_bio();
};

}  // namespace oncegate::net
