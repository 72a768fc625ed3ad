#pragma once
// The parts of OpenSSL that the TLS client and server share: context settings, and the conversion of errors to error
// codes and log messages.

#include <boost/system/error_code.hpp>
#include <string>

#include "base/crypto/openssl.hpp"

namespace oncegate::net {

using base::Openssl;

/// Creates a context for TLS 1.2 and 1.3 with renegotiation and compression disabled. Idle connections release their
/// record buffers. Throws std::bad_alloc.
Openssl<SSL_CTX> make_tls_context(const SSL_METHOD* method);

/// Returns the error for a connection that closed without close_notify. The received data may be truncated (RFC 9112,
/// section 9.8).
boost::system::error_code tls_truncated();

/// Returns the certificate verification error of the last call on `ssl`, or else the oldest entry in OpenSSL's error
/// queue. Clears the queue.
boost::system::error_code last_tls_error(const SSL* ssl);

/// Returns the reason string of the newest entry in OpenSSL's error queue. Clears the queue.
std::string last_tls_reason();

}  // namespace oncegate::net
