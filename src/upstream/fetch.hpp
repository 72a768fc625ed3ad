#pragma once
// Buffered requests through a connection pool.

#include "codec/fetch.hpp"
#include "upstream/pool.hpp"

namespace oncegate::upstream {

struct FetchError {
    std::optional<codec::StreamError::Kind> kind;  ///< Nullopt if no connection could be established.
    std::string message;                           ///< A message for the error log that names the server.
};

/// Sends `head` and `body` and reads the final response. A body over the limit is reported as malformed.
///
/// The request must be safe to repeat: it is retried if the server has closed a pooled connection (RFC 9112, section
/// 9.3.1). A missing Host field is added. If `server` is not null, it receives the server that was used last.
/// The call waits up to `restart_wait` for an upstream that is restarting.
Task<Result<codec::BufferedResponse, FetchError>> fetch(Pool& pool, http::RequestHead head, std::string_view body,
                                                        codec::FetchLimits limits,
                                                        const base::Endpoint** server = nullptr,
                                                        std::chrono::milliseconds restart_wait = {},
                                                        Balancing balancing = Balancing::counted);

}  // namespace oncegate::upstream
