#pragma once
// The operator's listener (contract §5), never on the data port: connections, and requests with their bodies. What can
// be asked for is a table (endpoints.hpp).

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "admin/routes.hpp"
#include "async/task.hpp"
#include "http/message.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::admin {

/// Everything in `services` must outlive it. Not thread-safe: every call on its io_context's thread.
class AdminServer {
 public:
    explicit AdminServer(const Services& services) : services_(services) {}

    /// Serves one connection until it ends.
    Task<void> serve(std::unique_ptr<net::Stream> stream);

    /// Connections end with the answer that they are at. To be said before their tasks are cancelled: what an endpoint
    /// has begun is brought to its end all the same.
    void close() { closing_ = true; }

    /// The answer to one request whose body is there; for tests.
    Task<Response> answer(http::RequestHead head, std::string body, std::string peer);

 private:
    struct Reply {
        Response answer;
        bool read = false;  ///< the whole request was
    };
    enum class After : std::uint8_t { next_request, close, close_unread };

    Task<After> serve_request(net::BufferedStream& connection, const http::RequestHead& head);
    Task<Reply> reply_to(net::BufferedStream& connection, const http::RequestHead& head);
    Task<Response> ask(const Endpoint& endpoint, const Request& call);

    Services services_;
    std::size_t body_bytes_ = 0;  ///< of all requests that are being answered
    bool closing_ = false;
};

}  // namespace oncegate::admin
