#pragma once
// The HTTP/2 connections of a pool, and the rules for which requests may share one.

#include <list>
#include <memory>

#include "codec/http2/client_connection.hpp"
#include "http/message.hpp"

namespace oncegate::upstream {

/// The kind of request. Only requests of one kind share an HTTP/2 connection, because a server may close the whole
/// connection over one request, and the outcomes of all keyed requests on it are then unknown. With
/// `protocol: auto`, a connection carries only one request at a time, whatever its kind.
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
/// gRPC binary metadata and no trailers. Every other request is isolated. So is one that authenticates its connection,
/// because the server would run the other requests as that user.
Purpose purpose_of(const http::RequestHead& head, bool is_keyed, bool may_have_trailers);

/// Provides streams on open connections. A connection that is removed closes after its last stream. Not thread-safe.
class Http2Connections {
 public:
    void add(std::unique_ptr<codec::http2::ClientConnection> connection) { open_.push_back(std::move(connection)); }
    void clear() { open_.clear(); }

    /// Removes the connections for which `predicate(const ClientConnection&)` returns true.
    template <class Predicate>
    void remove_if(Predicate predicate) {
        std::erase_if(open_, [&](const auto& connection) { return predicate(*connection); });
    }

    /// Returns a stream on the most recently chosen connection that has capacity and is not silent, or null. This order
    /// lets surplus connections expire, and the search rarely passes the connections of long-lived streams.
    std::unique_ptr<codec::http2::RequestStream> open_stream() { return open_first(false); }
    /// Like open_stream(), but falls back to a silent connection. The caller must then ping it.
    std::unique_ptr<codec::http2::RequestStream> open_any_stream() {
        auto stream = open_first(false);
        return stream ? std::move(stream) : open_first(true);
    }

 private:
    std::unique_ptr<codec::http2::RequestStream> open_first(bool allow_silent) {
        for (auto next = open_.begin(); next != open_.end();) {
            const auto position = next++;
            auto& connection = **position;
            if (!connection.is_usable()) {
                open_.erase(position);
                continue;
            }
            if (!allow_silent && connection.is_silent()) continue;
            if (auto stream = connection.open_stream()) {
                open_.splice(open_.begin(), open_, position);
                return stream;
            }
        }
        return nullptr;
    }

    std::list<std::unique_ptr<codec::http2::ClientConnection>> open_;
};

}  // namespace oncegate::upstream
