// Tests server selection in a pool: load balancing, health, DNS changes, unix sockets and https.

#include <cstdio>
#include <string>

#include "support/catch.hpp"
#include "support/net/health_recorder.hpp"
#include "support/net/listening_socket.hpp"
#include "support/net/ping_peer.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/net/test_certificates.hpp"
#include "support/net/tls_responder.hpp"
#include "support/run.hpp"
#include "upstream/pool.hpp"

namespace balancing_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using base::Ejection;
using base::Endpoint;
using test::ListeningSocket;
using test::loopback_upstream;
using test::ping;
using test::RefusingPort;
using test::run;
using test::ScriptedPeer;
using test::serve_pings;
using upstream::AcquireError;
using upstream::Health;
using upstream::Pool;
using upstream::PooledConnection;
using Status = Health::Status;

namespace {

using AcquireResult = Result<PooledConnection, AcquireError>;

std::shared_ptr<Health> make_health(std::size_t servers, Ejection ejection) {
    return std::make_shared<Health>(servers, ejection);
}

Endpoint unix_endpoint(const std::string& path) {
    Endpoint server;
    server.authority = "localhost";
    server.unix_path = path;
    return server;
}

/// Acquires a connection, sends a ping and releases the connection. Returns the server's port, or 0 on failure.
std::uint16_t ping_next_server(asio::io_context& io, Pool& pool) {
    auto acquired = run(io, pool.acquire());
    if (!acquired.has_value()) return 0;
    if (run(io, ping(*acquired)) != "pong") return 0;
    const auto port = acquired->server().port;
    std::move(*acquired).release();
    return port;
}

/// Two servers that listen on the same port of different loopback addresses. "app.test" initially maps to the first.
struct TwoAddresses {
    TwoAddresses() {
        options.servers.push_back({"app.test", first.port(), "app.test", {}, {}});
        options.health = make_health(1, {1, 1h});
        options.health->set_addresses(0, {"127.0.0.2"});
        options.connect = 5s;
    }

    ListeningSocket first = ListeningSocket::tcp("127.0.0.2", 0);
    ListeningSocket second = ListeningSocket::tcp("127.0.0.3", first.port());
    upstream::PoolOptions options;
};

std::string peer_address(AcquireResult& acquired) {
    return acquired.has_value() ? acquired->connection().stream().peer_address() : "none";
}

}  // namespace

TEST_CASE("an idle connection does not change the round-robin order") {
    ScriptedPeer a(serve_pings);
    ScriptedPeer b(serve_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({a.port(), b.port()}));
    CHECK(ping_next_server(io, pool) == a.port());
    CHECK_FALSE(pool.try_acquire().has_value());  // Server b is next and has no idle connection.
    CHECK(ping_next_server(io, pool) == b.port());
    const auto acquired = pool.try_acquire();
    REQUIRE(acquired.has_value());
    CHECK(acquired->server().port == a.port());
}

TEST_CASE("a server that is down is skipped and its idle connections are closed") {
    ScriptedPeer a(serve_pings);
    ScriptedPeer b(serve_pings);
    ScriptedPeer c(serve_pings);
    asio::io_context io;
    auto options = loopback_upstream({a.port(), b.port(), c.port()});
    options.health = make_health(3, {0});
    Pool pool(io.get_executor(), options);
    for (int i = 0; i < 3; ++i) ping_next_server(io, pool);
    CHECK(pool.idle() == 3);

    options.health->set_status(test::peer(*options.health, 0), Status::down, "status 503");
    std::vector<std::uint16_t> served;
    for (int i = 0; i < 4; ++i) served.push_back(ping_next_server(io, pool));
    CHECK(served == std::vector<std::uint16_t>{b.port(), c.port(), b.port(), c.port()});
    CHECK(pool.idle() == 2);

    options.health->set_status(test::peer(*options.health, 0), Status::up, "healthy");
    CHECK(ping_next_server(io, pool) == a.port());
    CHECK(a.connections() == 2);
}

TEST_CASE("all servers are tried if every server is down") {
    ScriptedPeer a(serve_pings);
    ScriptedPeer b(serve_pings);
    const RefusingPort refusing;
    asio::io_context io;
    auto options = loopback_upstream({a.port(), refusing.port(), b.port()});
    options.health = make_health(3, {1, 1h});
    for (std::size_t server = 0; server < 3; ++server)
        options.health->set_status(test::peer(*options.health, server), Status::down, "status 503");
    Pool pool(io.get_executor(), options);
    CHECK(ping_next_server(io, pool) == a.port());
    CHECK(ping_next_server(io, pool) == b.port());  // The next server is `refusing`, so the pool falls back to b.
    CHECK(ping_next_server(io, pool) == b.port());
    CHECK(ping_next_server(io, pool) == a.port());
    // Idle connections are reused even though their server is down.
    CHECK(a.connections() == 1);
}

TEST_CASE("a server is ejected after connect failures and retried when the ejection expires") {
    ScriptedPeer healthy(serve_pings);
    ListeningSocket socket = ListeningSocket::unix_domain();
    const std::string moved_path = socket.path() + ".away";
    asio::io_context io;
    auto options = loopback_upstream({healthy.port()});
    options.servers.insert(options.servers.begin(), unix_endpoint(socket.path()));
    options.health = make_health(2, {2, 1min});
    Pool pool(io.get_executor(), options);

    REQUIRE(std::rename(socket.path().c_str(), moved_path.c_str()) == 0);
    CHECK(ping_next_server(io, pool) == healthy.port());
    CHECK(test::peer(*options.health, 0).down_count() == 0);
    CHECK(ping_next_server(io, pool) == healthy.port());
    CHECK(ping_next_server(io, pool) == healthy.port());
    CHECK(test::peer(*options.health, 0).down_count() == 1);

    // The socket is restored, but the server is still ejected.
    REQUIRE(std::rename(moved_path.c_str(), socket.path().c_str()) == 0);
    for (int i = 0; i < 4; ++i) CHECK(ping_next_server(io, pool) == healthy.port());

    // The ejection ends after a minute. The pool uses the real clock, so a backdated failure replaces the wait.
    const auto now = Health::clock::now();
    REQUIRE(options.health->admit(test::peer(*options.health, 0), now + 1min));
    options.health->report_failure(test::peer(*options.health, 0), now - 3min);

    // The server gets one trial request. Other requests still go to the healthy server.
    auto half_open = run(io, pool.acquire());
    REQUIRE(half_open.has_value());
    CHECK(half_open->server().unix_path == socket.path());
    for (int i = 0; i < 3; ++i) CHECK(ping_next_server(io, pool) == healthy.port());
    half_open->report_success();
    std::move(*half_open).release();
    const auto next = pool.try_acquire();
    REQUIRE(next.has_value());
    CHECK(next->server().unix_path == socket.path());
}

TEST_CASE("consecutive request failures eject a server") {
    ScriptedPeer a(serve_pings);
    ScriptedPeer b(serve_pings);
    asio::io_context io;
    auto options = loopback_upstream({a.port(), b.port()});
    options.health = make_health(2, {2, 1h});
    Pool pool(io.get_executor(), options);
    const auto fail_request_to_a = [&] {
        auto acquired = run(io, pool.acquire());
        REQUIRE(acquired.has_value());
        REQUIRE(acquired->server().port == a.port());
        acquired->report_failure();
        CHECK(ping_next_server(io, pool) == b.port());
    };
    fail_request_to_a();
    {
        auto successful = run(io, pool.acquire());
        REQUIRE(successful.has_value());
        successful->report_success();
    }
    CHECK(ping_next_server(io, pool) == b.port());
    fail_request_to_a();
    CHECK(test::peer(*options.health, 0).down_count() == 0);
    fail_request_to_a();
    CHECK(test::peer(*options.health, 0).down_count() == 1);
    for (int i = 0; i < 3; ++i) CHECK(ping_next_server(io, pool) == b.port());
}

TEST_CASE("the only server of an upstream is tried despite repeated failures") {
    const RefusingPort refusing;
    asio::io_context io;
    auto options = loopback_upstream({refusing.port()});
    options.health = make_health(1, {1, 1h});
    Pool pool(io.get_executor(), options);
    for (int i = 0; i < 3; ++i) {
        const auto result = run(io, pool.acquire());
        REQUIRE(result.has_error());
        CHECK(result.error().kind == AcquireError::Kind::refused);
        CHECK(result.error().text ==
              "127.0.0.1:" + std::to_string(refusing.port()) + ": cannot connect: Connection refused");
    }
    CHECK(options.health->version() == 0);
}

TEST_CASE("unix socket connections are pooled, and a missing socket is reported") {
    ListeningSocket socket = ListeningSocket::unix_domain();
    asio::io_context io;
    upstream::PoolOptions options;
    options.servers.push_back(unix_endpoint(socket.path()));
    Pool pool(io.get_executor(), options);
    auto acquired = run(io, pool.acquire());
    REQUIRE(acquired.has_value());
    auto peer = socket.accept();
    peer.send("pong");
    CHECK(run(io, ping(*acquired)) == "pong");
    peer.expect("ping");
    std::move(*acquired).release();
    const auto reused = pool.try_acquire();
    REQUIRE(reused.has_value());
    CHECK(reused->reused());

    upstream::PoolOptions missing;
    missing.servers.push_back(unix_endpoint("/nonexistent/app.sock"));
    Pool missing_pool(io.get_executor(), missing);
    const auto result = run(io, missing_pool.acquire());
    REQUIRE(result.has_error());
    CHECK(result.error().kind == AcquireError::Kind::refused);
    CHECK(result.error().text == "unix:/nonexistent/app.sock: cannot connect: No such file or directory");
}

TEST_CASE("https connections are pooled, and a handshake error fails over to the next server") {
    asio::io_context io;
    const test::TestAuthority authority;
    const test::TestAuthority untrusted_ca("Untrusted CA");
    const test::CertificateSpec spec{"127.0.0.1", {"IP:127.0.0.1"}};
    test::TlsResponder untrusted(io, untrusted_ca.issue(spec), "ping", "pong");
    test::TlsResponder healthy(io, authority.issue(spec), "ping", "pong");
    auto options = loopback_upstream({untrusted.port(), healthy.port()});
    for (auto& server : options.servers) server.scheme = Endpoint::Scheme::https;
    net::TlsClientOptions tls_options;
    tls_options.ca = authority.certificate();
    const auto tls = net::TlsClient::load(tls_options);
    REQUIRE(tls.has_value());
    options.tls = *tls;
    options.health = make_health(2, {2, 1h});
    Pool pool(io.get_executor(), options);
    for (int i = 0; i < 4; ++i) {
        auto acquired = run(io, pool.acquire());
        REQUIRE(acquired.has_value());
        CHECK(acquired->server().port == healthy.port());
        CHECK(acquired->request().send_state() == http::SendState::not_sent);
        CHECK(run(io, ping(*acquired)) == "pong");
        CHECK(acquired->request().send_state() == http::SendState::maybe_processed);
        std::move(*acquired).release();
    }
    CHECK(healthy.handshakes() == 1);
    CHECK(test::peer(*options.health, 0).down_count() == 1);

    options.servers.pop_back();
    options.health = nullptr;
    Pool untrusted_pool(io.get_executor(), options);
    const auto result = run(io, untrusted_pool.acquire());
    REQUIRE(result.has_error());
    CHECK(result.error().kind == AcquireError::Kind::tls_failed);
    CHECK(result.error().text.find(": the TLS handshake failed: ") != std::string::npos);
}

TEST_CASE("requests alternate between the addresses of a name, also on idle connections") {
    asio::io_context io;
    TwoAddresses app;
    app.options.health->set_addresses(0, {"127.0.0.2", "127.0.0.3"});
    Pool pool(io.get_executor(), app.options);
    for (int i = 0; i < 6; ++i) {
        auto acquired = run(io, pool.acquire());
        REQUIRE(peer_address(acquired) == (i % 2 == 0 ? "127.0.0.2" : "127.0.0.3"));
        CHECK(acquired->reused() == (i >= 2));
        std::move(*acquired).release();
    }
}

TEST_CASE("an unresponsive address is ejected, and its request moves to the next address") {
    asio::io_context io;
    const test::SilentPort silent;
    const auto other = ListeningSocket::tcp("127.0.0.2", silent.port());
    TwoAddresses app;
    app.options.servers[0].port = silent.port();
    app.options.connect = 300ms;
    app.options.health->set_addresses(0, {"127.0.0.1", "127.0.0.2"});
    Pool pool(io.get_executor(), app.options);
    auto acquired = run(io, pool.acquire());
    CHECK(peer_address(acquired) == "127.0.0.2");
    CHECK_FALSE(app.options.health->usable(test::peer(*app.options.health, 0), Health::clock::now()));
    CHECK(app.options.health->usable(test::peer(*app.options.health, 1), Health::clock::now()));
}

TEST_CASE("an address that was removed from DNS is freed when its last request ends") {
    asio::io_context io;
    TwoAddresses app;
    Pool pool(io.get_executor(), app.options);
    auto active = run(io, pool.acquire());
    auto idle = run(io, pool.acquire());
    REQUIRE(peer_address(idle) == "127.0.0.2");
    std::move(*idle).release();
    const std::weak_ptr<upstream::Peer> removed = app.options.health->peers().at(0);

    app.options.health->set_addresses(0, {"127.0.0.3"});
    CHECK_FALSE(pool.try_acquire().has_value());
    CHECK(pool.idle() == 0);
    auto next = run(io, pool.acquire());
    CHECK(peer_address(next) == "127.0.0.3");

    auto server = app.first.accept();
    server.send("pong");
    CHECK(run(io, ping(*active)) == "pong");
    SECTION("the connection is released") { std::move(*active).release(); }
    SECTION("the connection is replaced") { *active = std::move(*next); }
    CHECK(pool.idle() == 0);
    CHECK(pool.in_use() == 1);
    CHECK(removed.expired());
}

}  // namespace balancing_test
