#include "upstream/connector.hpp"

#include <array>
#include <cerrno>

#include "support/catch.hpp"
#include "support/net/fake_dns.hpp"
#include "support/net/listening_socket.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/net/test_certificates.hpp"
#include "support/net/tls_responder.hpp"
#include "support/run.hpp"

namespace connector_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using base::Endpoint;
using test::FakeDns;
using test::ListeningSocket;
using test::run;
using upstream::ConnectError;
using upstream::Connector;

namespace {

Endpoint named_endpoint(std::uint16_t port, Endpoint::Scheme scheme = Endpoint::Scheme::http) {
    return {"app.test", port, "app.test", scheme, {}};
}

Endpoint unix_endpoint(const std::string& path) {
    Endpoint server;
    server.authority = "localhost";
    server.unix_path = path;
    return server;
}

upstream::ConnectorOptions options_with_dns(FakeDns& dns) {
    upstream::ConnectorOptions options;
    options.lookup = dns.lookup();
    return options;
}

std::string exchange(asio::io_context& io, net::Stream& stream, const std::string& request) {
    const std::array<asio::const_buffer, 1> buffers{asio::buffer(request)};
    run(io, stream.write(buffers));
    std::array<char, 64> response;
    const auto read = run(io, stream.read_some(asio::buffer(response)));
    return {response.data(), read.bytes};
}

/// Returns a client that trusts `authority`, or the system CAs if `authority` is null.
std::shared_ptr<const net::TlsClient> make_tls_client(const test::TestAuthority* authority) {
    net::TlsClientOptions options;
    if (authority != nullptr) options.ca = authority->certificate();
    auto loaded = net::TlsClient::load(options);
    REQUIRE(loaded.has_value());
    return *loaded;
}

}  // namespace

TEST_CASE("the connector connects to a unix socket by path") {
    asio::io_context io;
    ListeningSocket listener = ListeningSocket::unix_domain();
    Connector connector(io.get_executor(), {});
    auto stream = run(io, connector.connect(unix_endpoint(listener.path()), 5s));
    REQUIRE(stream.has_value());
    auto peer = listener.accept();
    peer.send("pong");
    CHECK(exchange(io, **stream, "ping") == "pong");
    peer.expect("ping");
    CHECK((*stream)->peer_address().empty());
    CHECK((*stream)->is_idle());
    peer.close();
    CHECK_FALSE((*stream)->is_idle());
}

TEST_CASE("a missing or overlong unix socket path is reported as refused") {
    asio::io_context io;
    Connector connector(io.get_executor(), {});
    for (const std::string& path : {std::string("/nonexistent/app.sock"), std::string(200, 'x')}) {
        const auto result = run(io, connector.connect(unix_endpoint(path), 5s));
        REQUIRE(result.has_error());
        CHECK(result.error().kind == ConnectError::Kind::refused);
        CHECK_FALSE(result.error().is_local());
    }
    const auto missing = run(io, connector.connect(unix_endpoint("/nonexistent/app.sock"), 5s));
    CHECK(missing.error().text() == "cannot connect: No such file or directory");
}

TEST_CASE("a connect to a unix socket with a full backlog is retried until the timeout") {
    asio::io_context io;
    ListeningSocket listener = ListeningSocket::unix_domain(0);
    listener.fill_backlog();
    Connector connector(io.get_executor(), {});
    const auto timed_out = run(io, connector.connect(unix_endpoint(listener.path()), 30ms));
    REQUIRE(timed_out.has_error());
    CHECK(timed_out.error().kind == ConnectError::Kind::timed_out);

    std::optional<Result<std::unique_ptr<net::Stream>, ConnectError>> pending;
    const auto server = unix_endpoint(listener.path());
    asio::co_spawn(io, test::capture_result(connector.connect(server, 20s), pending), asio::detached);
    for (int i = 0; i < 8; ++i) io.poll();
    CHECK_FALSE(pending.has_value());
    listener.accept();
    test::run_until(io, [&] { return pending.has_value(); });
    CHECK(pending->has_value());
}

TEST_CASE("an unresponsive address uses only part of the timeout") {
    asio::io_context io;
    const test::SilentPort silent;
    const ListeningSocket other = ListeningSocket::tcp("127.0.0.2", silent.port());
    FakeDns dns(io, {"127.0.0.1", "127.0.0.2"});
    Connector connector(io.get_executor(), options_with_dns(dns));
    // The unresponsive first address uses half of the timeout. The timeout is long so that the other half is enough to
    // try the second address, even on a busy machine.
    const auto stream = run(io, connector.connect(named_endpoint(silent.port()), 2s));
    REQUIRE(stream.has_value());
    CHECK((*stream)->peer_address() == "127.0.0.2");
}

TEST_CASE("the next address is tried after a refused connection") {
    asio::io_context io;
    const test::RefusingPort refusing;
    const ListeningSocket other = ListeningSocket::tcp("127.0.0.2", refusing.port());
    FakeDns dns(io, {"127.0.0.1", "127.0.0.2"});
    Connector connector(io.get_executor(), options_with_dns(dns));
    for (int i = 0; i < 3; ++i) {
        const auto stream = run(io, connector.connect(named_endpoint(refusing.port()), 5s));
        REQUIRE(stream.has_value());
        CHECK((*stream)->peer_address() == "127.0.0.2");
    }
}

TEST_CASE("connect errors distinguish refused connections, timeouts and DNS failures") {
    asio::io_context io;
    const test::RefusingPort refusing;
    FakeDns dns(io, {"127.0.0.1"});
    Connector connector(io.get_executor(), options_with_dns(dns));
    const auto refused = run(io, connector.connect(named_endpoint(refusing.port()), 5s));
    REQUIRE(refused.has_error());
    CHECK(refused.error().kind == ConnectError::Kind::refused);
    CHECK(refused.error().text() == "cannot connect: Connection refused");

    const test::SilentPort silent;
    const auto timed_out = run(io, connector.connect(named_endpoint(silent.port()), 30ms));
    REQUIRE(timed_out.has_error());
    CHECK(timed_out.error().kind == ConnectError::Kind::timed_out);
    CHECK(timed_out.error().text() == "the connection attempt timed out");

    FakeDns empty_dns(io);
    Connector unresolvable(io.get_executor(), options_with_dns(empty_dns));
    const auto unresolved = run(io, unresolvable.connect(named_endpoint(80), 5s));
    REQUIRE(unresolved.has_error());
    CHECK(unresolved.error().kind == ConnectError::Kind::unresolved);
}

TEST_CASE("only resource exhaustion on this host counts as a local connect error") {
    const auto make_error = [](ConnectError::Kind kind, int error) {
        return ConnectError{kind, {error, asio::error::get_system_category()}};
    };
    for (const int error : {EMFILE, ENFILE, ENOMEM, ENOBUFS, EADDRNOTAVAIL})
        CHECK(make_error(ConnectError::Kind::refused, error).is_local());
    for (const int error : {ECONNREFUSED, EHOSTUNREACH, ECONNRESET, ENOENT, EACCES})
        CHECK_FALSE(make_error(ConnectError::Kind::refused, error).is_local());
    CHECK_FALSE(make_error(ConnectError::Kind::tls_failed, ENOMEM).is_local());
}

TEST_CASE("an https server is verified against its host or the configured server name") {
    asio::io_context io;
    const test::TestAuthority authority;
    test::TlsResponder peer(io, authority.issue({"app.test", {"DNS:app.test"}}), "ping", "pong");
    FakeDns dns(io, {"127.0.0.1"});
    auto options = options_with_dns(dns);
    options.tls = make_tls_client(&authority);
    const auto server = named_endpoint(peer.port(), Endpoint::Scheme::https);
    Connector by_host(io.get_executor(), options);
    auto stream = run(io, by_host.connect(server, 5s));
    REQUIRE(stream.has_value());
    CHECK((*stream)->encrypted());
    CHECK(exchange(io, **stream, "ping") == "pong");

    dns.set_addresses({});
    Connector with_address(io.get_executor(), options);
    CHECK(run(io, with_address.connect(server, 5s, base::Protocol::http1, "127.0.0.1")).has_value());
    dns.set_addresses({"127.0.0.1"});

    options.tls_server_name = "other.test";
    Connector by_wrong_name(io.get_executor(), options);
    const auto mismatch = run(io, by_wrong_name.connect(server, 5s));
    REQUIRE(mismatch.has_error());
    CHECK(mismatch.error().kind == ConnectError::Kind::tls_failed);

    options.tls_server_name = "app.test";
    Endpoint by_address = server;
    by_address.host = "127.0.0.1";
    Connector by_name(io.get_executor(), options);
    CHECK(run(io, by_name.connect(by_address, 5s)).has_value());
}

TEST_CASE("TLS handshake failures and timeouts are reported as connect errors") {
    asio::io_context io;
    const test::TestAuthority authority;
    const test::TestAuthority untrusted_ca("Untrusted CA");
    test::TlsResponder untrusted(io, untrusted_ca.issue({"127.0.0.1", {"IP:127.0.0.1"}}), "ping", "pong");
    upstream::ConnectorOptions options;
    options.tls = make_tls_client(&authority);
    Connector connector(io.get_executor(), options);
    Endpoint server{"127.0.0.1", untrusted.port(), "127.0.0.1", Endpoint::Scheme::https, {}};
    const auto unverified = run(io, connector.connect(server, 5s));
    REQUIRE(unverified.has_error());
    CHECK(unverified.error().kind == ConnectError::Kind::tls_failed);
    CHECK(unverified.error().text().find("the TLS handshake failed: ") == 0);

    test::ScriptedPeer plain([](test::RawSocket& client) {
        client.send("HTTP/1.1 400 Bad Request\r\n\r\n");
        client.wait_end();
    });
    server.port = plain.port();
    const auto not_tls = run(io, connector.connect(server, 5s));
    REQUIRE(not_tls.has_error());
    CHECK(not_tls.error().kind == ConnectError::Kind::tls_failed);

    test::ScriptedPeer silent([](test::RawSocket& client) { client.wait_end(); });
    server.port = silent.port();
    const auto timed_out = run(io, connector.connect(server, 50ms));
    REQUIRE(timed_out.has_error());
    CHECK(timed_out.error().kind == ConnectError::Kind::timed_out);
}

}  // namespace connector_test
