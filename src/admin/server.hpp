#pragma once
// The HTTP server of the admin listener. routes.cpp lists its endpoints.

#include <atomic>

#include "admin/routes.hpp"
#include "codec/stream.hpp"

namespace oncegate::admin {

/// Serves the admin API on one event loop. Everything in `services` must outlive the server.
class AdminServer final : private codec::RequestHandler {
 public:
    explicit AdminServer(const Services& services) : services_(services) {}

    /// Serves one connection until it closes.
    Task<void> serve(std::unique_ptr<net::Stream> stream);
    /// Closes each connection after its current response. Call this before cancelling the connection tasks, because a
    /// running endpoint ignores cancellation.
    void close() { closing_ = true; }
    /// Runs the endpoint for a request whose body has been read.
    Task<Response> respond(http::RequestHead head, std::string body, std::string peer);

 private:
    Task<void> handle(codec::ServerStream& stream) override;
    Task<void> reject(codec::ServerStream& stream, codec::StreamError error) override;
    Task<Response> read_and_respond(codec::ServerStream& stream);

    Services services_;
    std::atomic<std::uint64_t> body_bytes_ = 0;  ///< The total size of the request bodies in memory.
    bool closing_ = false;
};

}  // namespace oncegate::admin
