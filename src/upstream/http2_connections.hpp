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

    /// Returns a stream on the oldest connection with capacity, so that surplus connections expire, or null. See
    /// ClientConnection::open_stream().
    std::unique_ptr<codec::ClientStream> open_stream(std::size_t limit, codec::http2::Start start) {
        remove_if([](const auto& connection) { return !connection.is_usable(); });
        for (const auto& connection : open_)
            if (auto stream = connection->open_stream(limit, start)) return stream;
        return nullptr;
    }

 private:
    std::vector<std::unique_ptr<codec::http2::ClientConnection>> open_;
};

}  // namespace oncegate::upstream
