#pragma once
// Converts OpenSSL errors to error codes and log messages.

#include <openssl/ssl.h>

#include <boost/system/error_code.hpp>
#include <string>

namespace oncegate::net {

/// Returns the error for a connection that closed without close_notify. The received data may be truncated (RFC 9112,
/// section 9.8).
boost::system::error_code tls_truncated();

/// Returns the certificate verification error of the last call on `ssl`, or else the oldest entry in OpenSSL's error
/// queue. Clears the queue.
boost::system::error_code last_tls_error(const SSL* ssl);

/// Returns the reason string of the newest entry in OpenSSL's error queue. Clears the queue.
std::string last_tls_reason();

}  // namespace oncegate::net
