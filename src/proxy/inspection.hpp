#pragma once
// Runs each function that reads a whole request body: on the event loop if the body is small, and otherwise in the
// worker's queue (async::WorkQueue). The function receives the same bytes in both cases.

#include <functional>

#include "net/spool.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::proxy {

/// Returns true if a body of `size` bytes may be read on the event loop. Parsing such a body takes at most about 1 ms.
/// A compressed body is never small.
inline bool is_small_body(const http::Fields& fields, std::uint64_t size) {
    return size <= 32U << 10 && (size == 0 || !fields.contains("Content-Encoding"));
}

/// Receives the whole body as it was sent. It may run on another thread while the request waits, so it must not use
/// anything that other requests change. The view is valid only during the call.
using BodyFunction = std::function<void(std::string_view)>;

/// Calls `function` with the body in `spool`, or with `bytes` if `spool` is null. Returns a 503 error if the queue or
/// the memory is exhausted, in which case the function may have run partly. A client's request must therefore call
/// this before it claims a key.
Task<Result<void, Rejection>> inspect_body(const RouteContext& request, const net::Spool* spool, std::string_view bytes,
                                           BodyFunction function);

}  // namespace oncegate::proxy
