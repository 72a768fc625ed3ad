#pragma once
// Runs each function that reads a whole request body: on the event loop if it is known to be short, and otherwise in
// the worker's queue (async::WorkQueue). The function receives the same bytes in both cases.

#include <functional>

#include "net/spool.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::proxy {

/// An upper bound for the work that a function does on a body. The default value means that it does not read the body.
struct BodyCost {
    std::uint64_t nanoseconds_per_byte = 0;
    bool decodes = false;  ///< The function decompresses the body and may build a JSON document.

    /// Hashes the bytes as they were sent.
    static BodyCost hashing(std::size_t times) { return {2 * times, false}; }
    /// Searches the decoded content for a string.
    static BodyCost searching() { return {4, true}; }
    /// Parses the decoded content as JSON or as a form.
    static BodyCost parsing(std::size_t times = 1) { return {32 * times, times > 0}; }

    friend BodyCost operator+(BodyCost a, BodyCost b) {
        return {a.nanoseconds_per_byte + b.nanoseconds_per_byte, a.decodes || b.decodes};
    }
};

/// Receives the whole body as it was sent. It may run on another thread while the request waits, so it must not use
/// anything that other requests change. The view is valid only during the call.
using BodyFunction = std::function<void(std::string_view)>;

/// Calls `function` with the body in `spool`, or with `bytes` if `spool` is null. Returns a 503 error if the queue or
/// the memory is exhausted, in which case the function may have run partly. A client's request must therefore call
/// this before it claims a key.
Task<Result<void, Rejection>> inspect_body(const RouteContext& request, const net::Spool* spool, std::string_view bytes,
                                           BodyCost cost, BodyFunction function);

}  // namespace oncegate::proxy
