#pragma once
// A listening loopback or unix socket that accepts only when the test calls accept(). Until then, the kernel completes
// incoming connections as long as the listen backlog is not full.

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "support/net/raw_socket.hpp"
#include "support/temporary_directory.hpp"

namespace oncegate::test {

class ListeningSocket {
 public:
    /// Listens on an IPv4 address. Port 0 selects a free port.
    static ListeningSocket tcp(const char* address, std::uint16_t port);
    /// Listens on a unix socket in a new temporary directory. The kernel queues up to `backlog` + 1 connections.
    static ListeningSocket unix_domain(int backlog = 16);
    ~ListeningSocket();
    ListeningSocket(ListeningSocket&& other) noexcept;
    ListeningSocket& operator=(ListeningSocket&&) = delete;

    std::uint16_t port() const { return port_; }
    const std::string& path() const { return path_; }

    /// Waits for a client. Throws PeerFailure on timeout.
    RawSocket accept();

    /// Fills the listen backlog of a unix socket, so that no further connect succeeds until accept() is called.
    void fill_backlog();

 private:
    ListeningSocket() = default;
    int descriptor_ = -1;
    std::uint16_t port_ = 0;
    std::unique_ptr<TemporaryDirectory> directory_;
    std::string path_;
    std::vector<int> queued_;  ///< Client sockets that fill the backlog.
};

}  // namespace oncegate::test
