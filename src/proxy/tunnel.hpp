#pragma once
// Copies raw bytes in both directions after a 101 response (RFC 9110, section 7.8).

#include "proxy/downstream.hpp"

namespace oncegate::proxy {

/// Relays data until both sides close or the `idle` timeout expires. Forwards a half-close, and resets both connections
/// if either fails. The caller must close the connections.
Task<void> tunnel(Downstream& client, net::BufferedStream& upstream, std::chrono::milliseconds idle);

}  // namespace oncegate::proxy
