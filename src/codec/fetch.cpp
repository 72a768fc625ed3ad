#include "codec/fetch.hpp"

#include <algorithm>

#include "base/clock.hpp"
#include "base/result.hpp"

namespace oncegate::codec {

Task<Result<BufferedResponse, StreamError>> fetch(ClientStream& stream, const http::RequestHead& head,
                                                  std::string_view body, FetchLimits limits, int* status) {
    using Clock = base::SteadyClock;
    stream.start_request(head, body.size());
    const BodyPart request_body{body, true};
    co_await stream.write(request_body, limits.write_idle);  // The server may respond even if this fails.
    const auto deadline = Clock::now() + limits.response;

    BufferedResponse response;
    while (response.head.status < 200) {
        auto received = co_await stream.read_head(limits.response);
        if (!received) co_return received.error();
        if (received->status == 101)
            co_return malformed("The server switched protocols although no upgrade was requested.");
        response.head = std::move(*received);
    }
    if (status != nullptr) *status = response.head.status;
    for (;;) {
        const auto part = co_await stream.read(std::chrono::ceil<Timeout>(deadline - Clock::now()), 1);
        if (!part) co_return part.error();
        const auto size = response.body.size() + part->data.size();
        response.too_large = size > limits.body_bytes;
        if (!response.too_large && limits.reserve != nullptr) {
            // If concurrent responses grew in small steps, all of them could run out of room before one is complete.
            const auto expected =
                std::clamp<std::size_t>(stream.declared_length().value_or(0), size, limits.body_bytes);
            response.too_large = !(*limits.reserve)(expected);
            if (!response.too_large) response.body.reserve(expected);
        }
        if (!response.too_large) response.body.append(part->data);
        if (part->last || response.too_large) co_return std::move(response);
    }
}

std::string describe_response_error(StreamError::Kind kind, const ClientStream& stream) {
    if (const auto name = stream.invalid_field(); !name.empty())
        return std::string("the response has the invalid field ").append(name);
    switch (kind) {
        case StreamError::Kind::closed: return "the connection was closed without a response";
        case StreamError::Kind::truncated: return "the response is incomplete";
        case StreamError::Kind::timeout: return "the response timed out";
        case StreamError::Kind::malformed: return "the response is malformed";
    }
    base::fatal_error("invalid enumerator");
}

}  // namespace oncegate::codec
