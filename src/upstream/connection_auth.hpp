#pragma once
// Recognizes credentials that authenticate a connection instead of a request (RFC 9110, section 3.3). A server treats
// every later request on such a connection as that user's, even one without credentials.

#include <cstdint>

#include "http/message.hpp"

namespace oncegate::upstream {

enum class ConnectionAuth : std::uint8_t {
    none,
    ntlm,   ///< NTLM, also inside Negotiate. A login needs two requests on one connection.
    other,  ///< Usually Kerberos, which needs only one request.
};

/// Returns how the Authorization headers in `request` authenticate the connection.
ConnectionAuth connection_auth(const http::Fields& request);

}  // namespace oncegate::upstream
