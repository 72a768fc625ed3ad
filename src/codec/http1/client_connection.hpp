#pragma once
// The HTTP/1.1 client.

#include <memory>

#include "codec/stream.hpp"

namespace oncegate::codec::http1 {

/// A request that occupies a whole connection.
class ClientRequest : public ClientStream {
 public:
    /// Sends only the first byte of the request. The next write() sends the rest of the head.
    virtual Task<void> write_first_byte(Timeout timeout) = 0;
    /// Returns true if the request counts as not sent and the server has closed the connection or sent unexpected
    /// data. The caller can then use another connection. Does not block.
    virtual bool was_dropped() = 0;

    /// Returns true if both messages are complete and the connection can carry another request.
    virtual bool is_reusable() const = 0;
    /// Returns the idle timeout that the server announced in a Keep-Alive field.
    virtual std::optional<std::chrono::seconds> keep_alive_timeout() const = 0;
};

/// Starts a request on `connection`, which must be idle and must outlive the result.
std::unique_ptr<ClientRequest> open_request(net::BufferedStream& connection);

}  // namespace oncegate::codec::http1
