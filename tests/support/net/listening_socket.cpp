#include "support/net/listening_socket.hpp"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

namespace oncegate::test {

namespace {

constexpr int accept_timeout_ms = 20'000;

sockaddr_un unix_address(const std::string& path) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    path.copy(address.sun_path, sizeof address.sun_path - 1);
    return address;
}

}  // namespace

ListeningSocket ListeningSocket::tcp(const char* address, std::uint16_t port) {
    ListeningSocket listener;
    listener.descriptor_ = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    sockaddr_in bound{};
    bound.sin_family = AF_INET;
    bound.sin_port = htons(port);
    ::inet_pton(AF_INET, address, &bound.sin_addr);
    socklen_t size = sizeof bound;
    auto* generic = reinterpret_cast<sockaddr*>(&bound);
    if (::bind(listener.descriptor_, generic, size) != 0 || ::listen(listener.descriptor_, 16) != 0 ||
        ::getsockname(listener.descriptor_, generic, &size) != 0)
        throw PeerFailure(std::string("bind: ") + std::strerror(errno));
    listener.port_ = ntohs(bound.sin_port);
    return listener;
}

ListeningSocket ListeningSocket::unix_domain(int backlog) {
    ListeningSocket listener;
    // $TMPDIR may be too long for the path of a socket.
    listener.directory_ = std::make_unique<TemporaryDirectory>("/tmp");
    listener.path_ = listener.directory_->path() / "app.sock";
    listener.descriptor_ = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const sockaddr_un address = unix_address(listener.path_);
    if (::bind(listener.descriptor_, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 ||
        ::listen(listener.descriptor_, backlog) != 0)
        throw PeerFailure(std::string("bind: ") + std::strerror(errno));
    return listener;
}

ListeningSocket::ListeningSocket(ListeningSocket&& other) noexcept
    : descriptor_(std::exchange(other.descriptor_, -1)),
      port_(other.port_),
      directory_(std::exchange(other.directory_, {})),
      path_(std::exchange(other.path_, {})),
      queued_(std::exchange(other.queued_, {})) {}

ListeningSocket::~ListeningSocket() {
    for (const int descriptor : queued_) ::close(descriptor);
    if (descriptor_ >= 0) ::close(descriptor_);
}

RawSocket ListeningSocket::accept() {
    pollfd poll_entry{descriptor_, POLLIN, 0};
    if (::poll(&poll_entry, 1, accept_timeout_ms) != 1) throw PeerFailure("timed out waiting for a connection");
    return RawSocket(::accept4(descriptor_, nullptr, nullptr, SOCK_CLOEXEC));
}

void ListeningSocket::fill_backlog() {
    const sockaddr_un address = unix_address(path_);
    for (;;) {
        const int descriptor = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        queued_.push_back(descriptor);
        if (::connect(descriptor, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) return;
    }
}

}  // namespace oncegate::test
