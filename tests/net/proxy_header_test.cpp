#include "net/proxy_protocol.hpp"

#include <unistd.h>

#include <boost/asio/error.hpp>
#include <string>

#include "net/tls/server_context.hpp"
#include "support/catch.hpp"
#include "support/net/connected_pair.hpp"
#include "support/net/test_certificates.hpp"
#include "support/net/tls_peer.hpp"
#include "support/run.hpp"

namespace proxy_header_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using namespace std::string_literals;
using test::ConnectedPair;
using test::run;

namespace {

const std::string version_2 = "\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c"s + "\xcb\0\x71\x07\x0a\0\0\x01\xdc\x04\x01\xbb"s;

std::string read_remaining(asio::io_context& io, net::Stream& stream) {
    std::string text(100, '\0');
    const auto read = run(io, stream.read_some(asio::buffer(text)));
    text.resize(read.bytes);
    return text;
}

}  // namespace

TEST_CASE("read_proxy_header sets the peer address and consumes only the header") {
    const std::string header = GENERATE("PROXY TCP4 203.0.113.7 10.0.0.1 56324 443\r\n"s, version_2);
    asio::io_context io;
    ConnectedPair pair(io);
    pair.local.stream().deadline(10s);
    pair.remote.send(header + "GET");
    CHECK_FALSE(run(io, net::read_proxy_header(pair.local.stream())));
    CHECK(pair.local.stream().peer_address() == "203.0.113.7");
    CHECK(read_remaining(io, pair.local.stream()) == "GET");
}

TEST_CASE("a PROXY header can arrive one byte at a time") {
    const std::string header = GENERATE("PROXY TCP6 2001:db8::5 2001:db8::6 1 1\r\n"s, version_2);
    asio::io_context io;
    ConnectedPair pair(io);
    auto sender = test::in_background([&] { pair.remote.send_slowly(header); });
    CHECK_FALSE(run(io, net::read_proxy_header(pair.local.stream())));
    sender.get();
    CHECK(pair.local.stream().peer_address() == (header == version_2 ? "203.0.113.7" : "2001:db8::5"));
}

TEST_CASE("LOCAL and UNKNOWN headers leave the peer address unchanged") {
    const std::string header = GENERATE("PROXY UNKNOWN\r\n"s, "\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"s);
    asio::io_context io;
    ConnectedPair pair(io);
    pair.remote.send(header);
    CHECK_FALSE(run(io, net::read_proxy_header(pair.local.stream())));
    CHECK(pair.local.stream().peer_address() == "127.0.0.1");
}

TEST_CASE("read_proxy_header fails if the header is missing, truncated or too slow") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.remote.send("GET / HTTP/1.1\r\n\r\n");
    CHECK(run(io, net::read_proxy_header(pair.local.stream())) == asio::error::invalid_argument);

    ConnectedPair truncated(io);
    truncated.remote.send("PROXY TCP4 203.0.113.7");
    truncated.remote.half_close();
    CHECK(run(io, net::read_proxy_header(truncated.local.stream())) == asio::error::eof);

    ConnectedPair silent(io);
    silent.local.stream().deadline(20ms);
    silent.remote.send("PROXY TCP4 203.0.113.7");
    CHECK(run(io, net::read_proxy_header(silent.local.stream())) == asio::error::timed_out);
    CHECK(silent.local.stream().peer_address() == "127.0.0.1");
}

TEST_CASE("a TLS handshake can directly follow a PROXY header") {
    const std::string header = GENERATE("PROXY TCP4 203.0.113.7 10.0.0.1 56324 443\r\n"s, version_2);
    asio::io_context io;
    const test::TestAuthority authority;
    test::CertificateSpec spec;
    spec.common_name = "a.example";
    const auto files = authority.issue(spec);
    net::TlsServerOptions options;
    options.certificates.push_back({files.certificate, files.private_key});
    const auto server = net::TlsServer::load(options);
    REQUIRE(server.has_value());
    test::Loopback loopback(io);
    test::TlsPeer peer(loopback.descriptor, {});
    REQUIRE(::write(loopback.descriptor, header.data(), header.size()) == static_cast<ssize_t>(header.size()));
    auto handshake = test::in_background([&] { return peer.handshake(); });
    CHECK_FALSE(run(io, net::read_proxy_header(*loopback.stream)));
    auto stream = run(io, (*server)->accept(std::move(loopback.stream), 10s));
    CHECK(handshake.get().empty());
    REQUIRE(stream);
    CHECK((*stream)->peer_address() == "203.0.113.7");
}

}  // namespace proxy_header_test
