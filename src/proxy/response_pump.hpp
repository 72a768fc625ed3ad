#pragma once
// A response on its way from the upstream to the client of a plain route: as it comes, piece by piece, in constant
// memory.

#include "async/task.hpp"
#include "codec/http1/body_reader.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::proxy {

/// What a response head becomes on its way to the client of a plain route, and what its framing announces.
struct Down {
    http::ResponseHead head;
    http::Framing framing;
    std::string_view server;  ///< that it came from, for the operator
};
Down down_of(const RequestContext& request, const http::ResponseHead& received, http::Framing framing,
             std::string_view server);

/// Whether bytes of the body have come with the head. When not, the client gets the head at once.
enum class Pending : std::uint8_t { nothing, something };
Pending pending_on(const net::BufferedStream& connection);

/// Passes the response on as it comes. False when it was cut off, or so malformed from its first byte on that the
/// client could still be told. `received`: the fields that came, which say what of the trailers stays behind.
Task<bool> stream_down(RequestContext& request, codec::BodyReader& body, Down down, const http::Fields& received,
                       Pending pending);

}  // namespace oncegate::proxy
