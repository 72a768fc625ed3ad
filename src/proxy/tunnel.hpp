#pragma once
// Copies raw bytes in both directions after a 101 response (RFC 9110, section 7.8).

#include "proxy/downstream.hpp"

namespace oncegate::proxy {

/// Runs until both sides have closed or no byte has moved for `idle`. It forwards a half-close, and resets both
/// connections if either fails. The caller closes them.
Task<void> tunnel(Downstream& client, net::BufferedStream& upstream, std::chrono::milliseconds idle);

}  // namespace oncegate::proxy
