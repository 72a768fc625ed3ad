#pragma once
// Decides which requests may share an HTTP/2 connection.

#include "http/message.hpp"

namespace oncegate::upstream {

/// The kind of request. Only requests of one kind share an HTTP/2 connection, because a server may close the whole
/// connection over one request, and the outcomes of all keyed requests on it are then unknown.
enum class Purpose : std::uint8_t {
    plain,
    keyed,     ///< At most `max_keyed_streams` share a connection.
    isolated,  ///< The request uses a connection alone.
    upgrade,   ///< The request uses HTTP/1.1 if the protocol is negotiated.
};

/// Returns the kind of the request with `head`.
///
/// Servers close the connection over many requests that HTTP permits, and each server over different ones. A request
/// therefore shares a connection only if it is ordinary: it has a common method, a small head in printable ASCII, valid
/// gRPC binary metadata and no trailers. Every other request is isolated.
Purpose purpose_of(const http::RequestHead& head, bool is_keyed, bool may_have_trailers);

}  // namespace oncegate::upstream
