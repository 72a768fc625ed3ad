#pragma once
// Listening sockets. Each worker thread has its own TCP socket, and SO_REUSEPORT lets them share a port. Unix sockets
// do not support that option, so all threads accept from the same one.

#include <sys/stat.h>

#include <boost/asio/ip/tcp.hpp>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "async/task.hpp"
#include "base/endpoint.hpp"
#include "base/result.hpp"
#include "net/stream.hpp"

namespace oncegate::net {

/// Checks that `address` can be bound exclusively. Call this before creating the first listener, because SO_REUSEPORT
/// would silently share the port with another process of the same user.
error_code probe_bind(const base::BindAddress& address);

/// Owns a listening unix socket and its file.
class UnixSocket {
 public:
    /// Creates the socket file `path` with the permissions `mode` and listens. Replaces a socket file on which no
    /// process listens. Throws boost::system::system_error on failure, also if `path` is in use or is not a socket.
    UnixSocket(std::string path, std::filesystem::perms mode);
    UnixSocket(const UnixSocket&) = delete;
    UnixSocket& operator=(const UnixSocket&) = delete;
    /// Removes the file unless another process has replaced it. Listeners keep the connections in the listen backlog.
    ~UnixSocket() { close(); }

    int descriptor() const { return descriptor_; }

 private:
    void close();

    std::string path_;
    int descriptor_ = -1;
    std::optional<struct stat> file_;  ///< Identifies the file that this object created.
};

class Listener {
 public:
    /// Binds `address` and listens. Throws boost::system::system_error on failure.
    /// Port 0 selects a free port. Pass the result of port() to further listeners that should share it.
    Listener(Executor executor, const base::BindAddress& address);

    /// Accepts from a duplicate of `socket`, which may be destroyed first. Throws boost::system::system_error.
    Listener(Executor executor, const UnixSocket& socket);

    /// Returns the TCP port, or 0 for a unix socket.
    std::uint16_t port() const { return port_; }

    /// Accepts connections and passes them to `on_accept` until close() is called. Accepting pauses while the process
    /// is out of file descriptors. Clients then wait in the listen backlog.
    /// Throws boost::system::system_error if the socket stops listening.
    Task<void> run(std::function<void(std::unique_ptr<Stream>)> on_accept);

    /// Closes the socket. Connections in the listen backlog are first passed to the callback of run(), so that their
    /// clients get a response instead of a reset.
    void close();

 private:
    /// Accepts up to `count` connections without waiting.
    void accept_pending(std::size_t count);

    asio::basic_socket_acceptor<asio::generic::stream_protocol, Executor> acceptor_;
    std::uint16_t port_ = 0;
    std::function<void(std::unique_ptr<Stream>)> on_accept_;  ///< The callback of run(), which close() also uses.
    Timer pause_timer_;
};

}  // namespace oncegate::net
