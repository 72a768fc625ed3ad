#pragma once
// Validates protocol upgrade requests and responses (RFC 9110, section 7.8).

#include <cstdint>
#include <string>

#include "http/message.hpp"

namespace oncegate::http {

/// Specifies whether the Upgrade header is forwarded.
enum class Upgrade : std::uint8_t { drop, keep };

/// Returns the protocols in Upgrade that may be tunnelled, as a comma-separated list. Protocols that can carry HTTP
/// (h2c, h2, h3, HTTP and TLS) are removed, because tunnelled requests would bypass all routes and policies. Returns an
/// empty string if the header is malformed.
std::string tunnel_protocols(const Fields& fields);

/// Returns true for an HTTP/1.1 request that has `Connection: upgrade` and offers a protocol that may be tunnelled.
bool wants_upgrade(const RequestHead& head);

/// Returns true if `received` is a 101 response that selects only protocols offered in `sent`. The caller must treat
/// any other 101 response as an upstream error.
bool is_valid_upgrade_response(const RequestHead& sent, const ResponseHead& received);

}  // namespace oncegate::http
