#pragma once
// The HTTP/2 connections of one pool to one server, for one kind of request.

#include <memory>
#include <vector>

#include "codec/http2/client_connection.hpp"

namespace oncegate::upstream {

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

    /// Returns a stream on the oldest connection that has capacity and is not silent, or null. This order lets surplus
    /// connections expire.
    std::unique_ptr<codec::http2::RequestStream> open_stream() { return open_first(false); }
    /// Like open_stream(), but falls back to a silent connection. The caller must then ping it.
    std::unique_ptr<codec::http2::RequestStream> open_any_stream() {
        auto stream = open_first(false);
        return stream ? std::move(stream) : open_first(true);
    }

 private:
    std::unique_ptr<codec::http2::RequestStream> open_first(bool allow_silent) {
        remove_if([](const auto& connection) { return !connection.is_usable(); });
        for (const auto& connection : open_) {
            if (!allow_silent && connection->is_silent()) continue;
            if (auto stream = connection->open_stream()) return stream;
        }
        return nullptr;
    }

    std::vector<std::unique_ptr<codec::http2::ClientConnection>> open_;
};

}  // namespace oncegate::upstream
