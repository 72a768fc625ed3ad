#pragma once
// The HTTP/1.1 client.

#include <memory>

#include "codec/client_stream.hpp"

namespace oncegate::codec::http1 {

/// A request that occupies a whole connection.
class ClientRequest : public ClientStream {
 public:
    /// Returns true if both messages are complete and the connection can carry another request.
    virtual bool is_reusable() const = 0;
    /// Returns the idle timeout that the server announced in a Keep-Alive field.
    virtual std::optional<std::chrono::seconds> keep_alive_timeout() const = 0;
};

/// Starts a request on `connection`, which must be idle and must outlive the result.
std::unique_ptr<ClientRequest> open_request(net::BufferedStream& connection);

}  // namespace oncegate::codec::http1
