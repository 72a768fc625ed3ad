#pragma once
// Both ends of a loopback connection. The code under test uses `local`, and the test controls `remote`.

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>

#include "net/buffered_stream.hpp"
#include "support/net/raw_socket.hpp"

namespace oncegate::test {

class ConnectedPair {
 public:
    explicit ConnectedPair(boost::asio::io_context& io) : remote(-1), local(open(io, remote)) {}

    RawSocket remote;
    net::BufferedStream local;

 private:
    static std::unique_ptr<net::Stream> open(boost::asio::io_context& io, RawSocket& remote) {
        using boost::asio::ip::tcp;
        net::TcpAcceptor acceptor(io, tcp::endpoint(boost::asio::ip::address_v4::loopback(), 0));
        remote = RawSocket::connect(acceptor.local_endpoint().port());
        return net::make_socket_stream(acceptor.accept());
    }
};

}  // namespace oncegate::test
