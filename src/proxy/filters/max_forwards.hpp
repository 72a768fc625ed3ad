#pragma once
// The proxy is the final recipient of an OPTIONS or TRACE request whose Max-Forwards is zero (RFC 9110, section 7.6.2).

#include "async/task.hpp"
#include "proxy/downstream.hpp"

namespace oncegate::proxy {

/// Returns true for an OPTIONS or TRACE request with `Max-Forwards: 0`.
bool max_forwards_exhausted(const http::RequestHead& head);

/// Sends a 200 response. The body is empty for OPTIONS. For TRACE, it echoes the request without sensitive headers
/// (RFC 9110, section 9.3.8).
Task<void> respond_as_final_recipient(Downstream& client);

}  // namespace oncegate::proxy
