#pragma once
// OPTIONS and TRACE whose Max-Forwards is used up end here (RFC 9110 §7.6.2): this proxy answers as their final
// recipient.

#include "async/task.hpp"
#include "proxy/downstream.hpp"

namespace oncegate::proxy {

/// OPTIONS or TRACE with `Max-Forwards: 0`.
bool max_forwards_exhausted(const http::RequestHead& head);

/// OPTIONS: an empty 200. TRACE: the request as received, without the fields that may hold secrets (RFC 9110 §9.3.8).
Task<void> respond_as_final_recipient(Downstream& client);

}  // namespace oncegate::proxy
