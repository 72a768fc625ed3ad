#include "net/peer_socket.hpp"

#include <sys/socket.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <cerrno>
#include <chrono>
#include <thread>

#include "support/catch.hpp"

namespace oncegate::net::peer_socket_test {
namespace {

using boost::asio::ip::tcp;

/// Returns whether the socket is open and has no data.
bool would_block(tcp::socket& socket) {
    char byte = 0;
    return ::recv(socket.native_handle(), &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

// The kernel's intermediate states last for microseconds, so the test repeats the close many times.
TEST_CASE("a byte is not reported as read while the peer closes its socket without reading") {
    boost::asio::io_context context;
    tcp::acceptor acceptor(context, {boost::asio::ip::address_v4::loopback(), 0});
    const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(1);
    while (std::chrono::steady_clock::now() < end) {
        tcp::socket client(context);
        client.connect(acceptor.local_endpoint());
        auto server = acceptor.accept();
        const auto peer = PeerSocket::find(client.native_handle());
        REQUIRE(peer != nullptr);
        const std::jthread closer([&server] {
            while (would_block(server)) std::this_thread::yield();
            server.close();
        });
        client.send(boost::asio::buffer("P", 1));
        while (peer->has_unread(1)) std::this_thread::yield();
        REQUIRE_FALSE(would_block(client));
    }
}

}  // namespace
}  // namespace oncegate::net::peer_socket_test
