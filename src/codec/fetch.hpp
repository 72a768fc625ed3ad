#pragma once
// Sends a request with an in-memory body and buffers the whole response.

#include <functional>
#include <string>

#include "codec/stream.hpp"

namespace oncegate::codec {

struct BufferedResponse {
    http::ResponseHead head;
    std::string body;
    bool too_large = false;  ///< The body exceeds the limits, and `body` is incomplete.
};

struct FetchLimits {
    Timeout write_idle{};
    Timeout response{};  ///< The time allowed from the end of the request to the end of the response.
    std::size_t body_bytes = 0;
    /// If not null, it is called with the size to which the body will grow, and returns false to refuse that size.
    const std::function<bool(std::size_t)>* reserve = nullptr;
};

/// Sends a request and reads the final response. The arguments must stay valid until the task ends. If `status` is
/// not null, it receives the status as soon as the head arrives, so that the caller has it even if the body fails.
Task<Result<BufferedResponse, StreamError>> fetch(ClientStream& stream, const http::RequestHead& head,
                                                  std::string_view body, FetchLimits limits, int* status = nullptr);

/// Returns a phrase for the error log that describes a failure to read a response from `stream`.
std::string describe_response_error(StreamError::Kind kind, const ClientStream& stream);

}  // namespace oncegate::codec
