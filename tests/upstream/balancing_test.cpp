// Which server a pool turns to: balance, health, names whose addresses change, unix sockets, https.

#include <cstdio>
#include <string>

#include "support/catch.hpp"
#include "support/net/fake_names.hpp"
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
using test::answer_pings;
using test::FakeNames;
using test::ListeningSocket;
using test::loopback_upstream;
using test::ping;
using test::RefusingPort;
using test::run;
using test::ScriptedPeer;
using upstream::AcquireError;
using upstream::Health;
using upstream::Pool;
using upstream::PooledConnection;
using Status = Health::Status;

namespace {

using Taken = Result<PooledConnection, AcquireError>;

std::shared_ptr<Health> health_of(std::size_t servers, Ejection ejection) {
    return std::make_shared<Health>(servers, ejection);
}

Endpoint at_path(const std::string& path) {
    Endpoint server;
    server.authority = "localhost";
    server.unix_path = path;
    return server;
}

/// Takes, uses and gives back; the port that served.
std::uint16_t port_of_next(asio::io_context& io, Pool& pool) {
    auto taken = run(io, pool.acquire());
    if (!taken.has_value()) return 0;
    if (run(io, ping(*taken)) != "pong") return 0;
    const auto port = taken->server().port;
    std::move(*taken).release();
    return port;
}

/// A name with two addresses on loopback, and servers listening at one port of both.
struct TwoAddresses {
    explicit TwoAddresses(asio::io_context& io) : names(io, {"127.0.0.2"}) {
        options.servers.push_back({"app.test", first.port(), "app.test", {}, {}});
        options.look_up = names.look_up();
        options.look_up_every = -1min;  // always
        options.connect = 5s;
    }

    ListeningSocket first = ListeningSocket::tcp("127.0.0.2", 0);
    ListeningSocket second = ListeningSocket::tcp("127.0.0.3", first.port());
    FakeNames names;
    upstream::PoolOptions options;
};

std::string address_of(Taken& taken) {
    return taken.has_value() ? taken->connection().stream().peer_address() : "none";
}

}  // namespace

TEST_CASE("least_requests turns to the server with the fewest requests under way") {
    ScriptedPeer a(answer_pings);
    ScriptedPeer b(answer_pings);
    asio::io_context io;
    auto options = loopback_upstream({a.port(), b.port()});
    options.balance = base::Balance::least_requests;
    Pool pool(io.get_executor(), options);
    auto first = run(io, pool.acquire());
    REQUIRE(first.has_value());
    CHECK(first->server().port == a.port());
    // As long as the first is under way everything goes to the other.
    for (int i = 0; i < 3; ++i) CHECK(port_of_next(io, pool) == b.port());
    auto at_once = pool.try_acquire();
    REQUIRE(at_once.has_value());
    CHECK(at_once->server().port == b.port());
    auto more = run(io, pool.acquire());
    REQUIRE(more.has_value());
    auto still_more = run(io, pool.acquire());
    REQUIRE(still_more.has_value());
    CHECK(more->server().port != still_more->server().port);
    std::move(*at_once).release();
    CHECK(port_of_next(io, pool) == b.port());
}

TEST_CASE("least_requests counts the requests of all pools that share a Health") {
    ScriptedPeer a(answer_pings);
    ScriptedPeer b(answer_pings);
    asio::io_context io;
    auto options = loopback_upstream({a.port(), b.port()});
    options.balance = base::Balance::least_requests;
    options.health = health_of(2, {2, 1h});
    Pool first(io.get_executor(), options);
    Pool second(io.get_executor(), options);
    {
        auto slow = run(io, first.acquire());
        REQUIRE(slow.has_value());
        REQUIRE(slow->server().port == a.port());
        for (int i = 0; i < 6; ++i) CHECK(port_of_next(io, second) == b.port());
        SECTION("the connection is released") { std::move(*slow).release(); }
        SECTION("the connection is closed") {}
        SECTION("the request ends before the connection is closed") {
            slow->end_active_request();
            CHECK(options.health->active_requests(0) == 0);
        }
    }
    CHECK(options.health->active_requests(0) == 0);
    CHECK(options.health->active_requests(1) == 0);
    CHECK(port_of_next(io, second) == a.port());
}

TEST_CASE("with least_requests idle servers take turns") {
    ScriptedPeer a(answer_pings);
    ScriptedPeer b(answer_pings);
    ScriptedPeer c(answer_pings);
    asio::io_context io;
    auto options = loopback_upstream({a.port(), b.port(), c.port()});
    options.balance = base::Balance::least_requests;
    Pool pool(io.get_executor(), options);
    for (int round = 0; round < 2; ++round) {
        for (const auto port : {a.port(), b.port(), c.port()}) CHECK(port_of_next(io, pool) == port);
    }
}

TEST_CASE("an idle connection does not let its server jump the queue") {
    ScriptedPeer a(answer_pings);
    ScriptedPeer b(answer_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({a.port(), b.port()}));
    CHECK(port_of_next(io, pool) == a.port());
    CHECK_FALSE(pool.try_acquire().has_value());  // it is b's turn, and b has none
    CHECK(port_of_next(io, pool) == b.port());
    const auto taken = pool.try_acquire();
    REQUIRE(taken.has_value());
    CHECK(taken->server().port == a.port());
}

TEST_CASE("a server that is down is passed over and its idle connections are closed") {
    ScriptedPeer a(answer_pings);
    ScriptedPeer b(answer_pings);
    ScriptedPeer c(answer_pings);
    asio::io_context io;
    auto options = loopback_upstream({a.port(), b.port(), c.port()});
    options.health = health_of(3, {0});
    Pool pool(io.get_executor(), options);
    for (int i = 0; i < 3; ++i) port_of_next(io, pool);
    CHECK(pool.idle() == 3);

    options.health->set_status(0, Status::down, "status 503");
    std::vector<std::uint16_t> served;
    for (int i = 0; i < 4; ++i) served.push_back(port_of_next(io, pool));
    CHECK(served == std::vector<std::uint16_t>{b.port(), c.port(), b.port(), c.port()});
    CHECK(pool.idle() == 2);

    options.health->set_status(0, Status::up, "well");
    CHECK(port_of_next(io, pool) == a.port());
    CHECK(a.connections() == 2);
}

TEST_CASE("when every server is down all are tried") {
    ScriptedPeer a(answer_pings);
    ScriptedPeer b(answer_pings);
    const RefusingPort refusing;
    asio::io_context io;
    auto options = loopback_upstream({a.port(), refusing.port(), b.port()});
    options.health = health_of(3, {1, 1h});
    for (std::size_t server = 0; server < 3; ++server) options.health->set_status(server, Status::down, "status 503");
    Pool pool(io.get_executor(), options);
    CHECK(port_of_next(io, pool) == a.port());
    CHECK(port_of_next(io, pool) == b.port());  // after the one that refuses
    CHECK(port_of_next(io, pool) == b.port());
    CHECK(port_of_next(io, pool) == a.port());
    // What is idle is used then as well.
    CHECK(a.connections() == 1);
}

TEST_CASE("a server whose connects fail is ejected, and tried again after the time") {
    ScriptedPeer well(answer_pings);
    ListeningSocket socket = ListeningSocket::unix_domain();
    const std::string away = socket.path() + ".away";
    asio::io_context io;
    auto options = loopback_upstream({well.port()});
    options.servers.insert(options.servers.begin(), at_path(socket.path()));
    options.health = health_of(2, {2, 1min});
    Pool pool(io.get_executor(), options);

    REQUIRE(std::rename(socket.path().c_str(), away.c_str()) == 0);
    CHECK(port_of_next(io, pool) == well.port());
    CHECK(options.health->down_count(0) == 0);
    CHECK(port_of_next(io, pool) == well.port());
    CHECK(port_of_next(io, pool) == well.port());
    CHECK(options.health->down_count(0) == 1);

    // The socket is there again, but its server is left out.
    REQUIRE(std::rename(away.c_str(), socket.path().c_str()) == 0);
    for (int i = 0; i < 4; ++i) CHECK(port_of_next(io, pool) == well.port());

    // The ejection ends after a minute. The pool uses the real clock, so a backdated failure replaces the wait.
    const auto now = Health::clock::now();
    REQUIRE(options.health->admit(0, now + 1min));
    options.health->report_failure(0, now - 3min);

    // One try; the others go where it is well.
    auto half_open = run(io, pool.acquire());
    REQUIRE(half_open.has_value());
    CHECK(half_open->server().unix_path == socket.path());
    for (int i = 0; i < 3; ++i) CHECK(port_of_next(io, pool) == well.port());
    half_open->report_success();
    std::move(*half_open).release();
    const auto next = pool.try_acquire();
    REQUIRE(next.has_value());
    CHECK(next->server().unix_path == socket.path());
}

TEST_CASE("requests that fail eject a server as failed connects do") {
    ScriptedPeer a(answer_pings);
    ScriptedPeer b(answer_pings);
    asio::io_context io;
    auto options = loopback_upstream({a.port(), b.port()});
    options.health = health_of(2, {2, 1h});
    Pool pool(io.get_executor(), options);
    const auto fail_at_a = [&] {
        auto taken = run(io, pool.acquire());
        REQUIRE(taken.has_value());
        REQUIRE(taken->server().port == a.port());
        taken->report_failure();
        CHECK(port_of_next(io, pool) == b.port());
    };
    fail_at_a();
    {
        auto between = run(io, pool.acquire());
        REQUIRE(between.has_value());
        between->report_success();
    }
    CHECK(port_of_next(io, pool) == b.port());
    fail_at_a();
    CHECK(options.health->down_count(0) == 0);
    fail_at_a();
    CHECK(options.health->down_count(0) == 1);
    for (int i = 0; i < 3; ++i) CHECK(port_of_next(io, pool) == b.port());
}

TEST_CASE("the only server of an upstream is tried whatever happened") {
    const RefusingPort refusing;
    asio::io_context io;
    auto options = loopback_upstream({refusing.port()});
    options.health = health_of(1, {1, 1h});
    Pool pool(io.get_executor(), options);
    for (int i = 0; i < 3; ++i) {
        const auto none = run(io, pool.acquire());
        REQUIRE(none.has_error());
        CHECK(none.error().kind == AcquireError::Kind::refused);
        CHECK(none.error().text ==
              "127.0.0.1:" + std::to_string(refusing.port()) + ": the connect failed: Connection refused");
    }
    CHECK(options.health->down_count() == 0);
}

TEST_CASE("a request goes over a unix socket and its connection is kept") {
    ListeningSocket socket = ListeningSocket::unix_domain();
    asio::io_context io;
    upstream::PoolOptions options;
    options.servers.push_back(at_path(socket.path()));
    Pool pool(io.get_executor(), options);
    auto taken = run(io, pool.acquire());
    REQUIRE(taken.has_value());
    auto peer = socket.accept();
    peer.send("pong");
    CHECK(run(io, ping(*taken)) == "pong");
    peer.expect("ping");
    std::move(*taken).release();
    const auto again = pool.try_acquire();
    REQUIRE(again.has_value());
    CHECK(again->reused());

    upstream::PoolOptions missing;
    missing.servers.push_back(at_path("/nonexistent/app.sock"));
    Pool nowhere(io.get_executor(), missing);
    const auto none = run(io, nowhere.acquire());
    REQUIRE(none.has_error());
    CHECK(none.error().kind == AcquireError::Kind::refused);
    CHECK(none.error().text == "unix:/nonexistent/app.sock: the connect failed: No such file or directory");
}

TEST_CASE("https connections are kept, and a handshake that fails moves on to the next server", "[R61]") {
    asio::io_context io;
    const test::TestAuthority authority;
    const test::TestAuthority stranger("Stranger");
    const test::CertificateWish wish{"127.0.0.1", {"IP:127.0.0.1"}};
    test::TlsResponder unknown(io, stranger.issue(wish), "ping", "pong");
    test::TlsResponder well(io, authority.issue(wish), "ping", "pong");
    auto options = loopback_upstream({unknown.port(), well.port()});
    for (auto& server : options.servers) server.scheme = Endpoint::Scheme::https;
    net::TlsClientOptions trust;
    trust.ca = authority.certificate();
    const auto tls = net::TlsClient::load(trust);
    REQUIRE(tls.has_value());
    options.tls = *tls;
    options.health = health_of(2, {2, 1h});
    Pool pool(io.get_executor(), options);
    for (int i = 0; i < 4; ++i) {
        auto taken = run(io, pool.acquire());
        REQUIRE(taken.has_value());
        CHECK(taken->server().port == well.port());
        CHECK(taken->request().send_state() == http::SendState::not_sent);
        CHECK(run(io, ping(*taken)) == "pong");
        CHECK(taken->request().send_state() == http::SendState::maybe_processed);
        std::move(*taken).release();
    }
    CHECK(well.handshakes() == 1);
    CHECK(options.health->down_count(0) == 1);

    options.servers.pop_back();
    options.health = nullptr;
    Pool alone(io.get_executor(), options);
    const auto none = run(io, alone.acquire());
    REQUIRE(none.has_error());
    CHECK(none.error().kind == AcquireError::Kind::tls_failed);
    CHECK(none.error().text.find(": the TLS handshake failed: ") != std::string::npos);
}

TEST_CASE("when a name moves, idle connections to its old addresses are closed") {
    asio::io_context io;
    TwoAddresses app(io);
    Pool pool(io.get_executor(), app.options);
    auto first = run(io, pool.acquire());
    CHECK(address_of(first) == "127.0.0.2");
    std::move(*first).release();

    app.names.answer({"127.0.0.3"});
    {
        auto before = pool.try_acquire();  // starts a look-up and does not wait for it
        REQUIRE(before.has_value());
        CHECK(before->connection().stream().peer_address() == "127.0.0.2");
        std::move(*before).release();
    }
    CHECK(pool.idle() == 1);
    io.restart();
    io.poll();
    CHECK_FALSE(pool.try_acquire().has_value());
    CHECK(pool.idle() == 0);
    auto after = run(io, pool.acquire());
    CHECK(address_of(after) == "127.0.0.3");
    CHECK_FALSE(after->reused());
}

TEST_CASE("a connection in use when its name moves is closed when it comes back") {
    asio::io_context io;
    TwoAddresses app(io);
    app.options.max_connections = 2;
    Pool pool(io.get_executor(), app.options);
    auto old = run(io, pool.acquire());
    CHECK(address_of(old) == "127.0.0.2");
    app.names.answer({"127.0.0.3", "127.0.0.2"});
    {
        auto other = run(io, pool.acquire());
        CHECK(other.has_value());
        std::move(*other).release();
    }
    io.restart();
    io.poll();
    app.names.answer({"127.0.0.3"});
    {
        auto other = pool.try_acquire();  // starts the look-up
        REQUIRE(other.has_value());
    }
    io.restart();
    io.poll();
    std::move(*old).release();
    CHECK(pool.idle() == 0);
    CHECK(pool.in_use() == 0);
}

TEST_CASE("a look-up that fails or stays away changes nothing for idle connections") {
    asio::io_context io;
    TwoAddresses app(io);
    Pool pool(io.get_executor(), app.options);
    auto first = run(io, pool.acquire());
    REQUIRE(first.has_value());
    std::move(*first).release();
    const auto again = [&] {
        auto taken = pool.try_acquire();
        REQUIRE(taken.has_value());
        std::move(*taken).release();
        io.restart();
        io.poll();
    };
    app.names.answer({});
    const int asked = app.names.asked();
    for (int i = 0; i < 3; ++i) again();
    CHECK(app.names.asked() == asked + 3);
    app.names.hold();
    for (int i = 0; i < 3; ++i) again();
    CHECK(app.names.asked() == asked + 4);  // one is under way
    CHECK(pool.idle() == 1);
}

TEST_CASE("a name is not looked up again before it is time") {
    asio::io_context io;
    TwoAddresses app(io);
    app.options.look_up_every = 1h;
    Pool pool(io.get_executor(), app.options);
    auto first = run(io, pool.acquire());
    REQUIRE(first.has_value());
    std::move(*first).release();
    CHECK(pool.try_acquire().has_value());
    CHECK(app.names.asked() == 1);
}

}  // namespace balancing_test
