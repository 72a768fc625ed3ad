#include "upstream/health_checker.hpp"

#include <atomic>
#include <string>
#include <thread>
#include <vector>

#include "async/task_set.hpp"
#include "support/catch.hpp"
#include "support/net/fake_dns.hpp"
#include "support/net/health_recorder.hpp"
#include "support/net/listening_socket.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/net/test_certificates.hpp"
#include "support/net/tls_responder.hpp"
#include "support/run.hpp"

namespace health_checker_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using base::Endpoint;
using test::HealthEvent;
using test::HealthRecorder;
using test::ListeningSocket;
using test::RawSocket;
using test::ScriptedPeer;
using upstream::Health;
using upstream::ServerChange;
using Status = Health::Status;

namespace {

Endpoint loopback_endpoint(std::uint16_t port) {
    Endpoint server;
    server.host = "127.0.0.1";
    server.port = port;
    server.authority = "app.test:8080";
    return server;
}

/// Runs health checks on the test's event loop until the object is destroyed.
class Checker {
 public:
    Checker(asio::io_context& io, std::vector<Endpoint> servers)
        : io_(io), tasks_(io.get_executor(), [](const std::exception_ptr&) {}) {
        options.servers = std::move(servers);
        options.health = std::make_shared<Health>(options.servers.size(), base::Ejection{0},
                                                  std::make_unique<HealthRecorder>(events));
        options.path = "/healthz?deep=1";
        options.interval = 150ms;
        options.unhealthy_after = 2;
        options.healthy_after = 2;
    }
    ~Checker() { stop(); }

    void start() {
        tasks_.spawn(upstream::check_health(options, [](const auto& failure) { FAIL_CHECK(failure.name); }));
    }
    void stop() {
        tasks_.cancel_all();
        test::run(io_, tasks_.wait_empty());
    }
    void wait_for(std::size_t server, Status status) {
        test::run_until(io_, [&] { return options.health->status(test::peer(*options.health, server)) == status; });
    }

    upstream::HealthCheckOptions options;
    std::vector<HealthEvent> events;

 private:
    asio::io_context& io_;
    async::TaskSet tasks_;
};

/// A server that sends a configurable response to every client. If the response is empty, it never responds.
class HealthEndpoint {
 public:
    explicit HealthEndpoint(std::string raw_response)
        : raw_response_(std::move(raw_response)), peer_([this](RawSocket& client) { serve(client); }) {}

    void set_response(std::string text) {
        const std::lock_guard lock(mutex_);
        raw_response_ = std::move(text);
    }
    std::string last_request() {
        const std::lock_guard lock(mutex_);
        return request_;
    }
    std::uint16_t port() const { return peer_.port(); }
    int checks() const { return peer_.connections(); }

 private:
    void serve(RawSocket& client) {
        const auto request = client.read_head();
        std::string raw_response;
        {
            const std::lock_guard lock(mutex_);
            request_ = request;
            raw_response = raw_response_;
        }
        client.send(raw_response);
        if (raw_response.find("Content-Length") == std::string::npos && !raw_response.empty()) client.half_close();
        client.wait_end();
    }

    std::mutex mutex_;
    std::string raw_response_;
    std::string request_;
    ScriptedPeer peer_;
};

std::string make_response(int status) {
    return "HTTP/1.1 " + std::to_string(status) + " Reason\r\nContent-Length: 2\r\n\r\nok";
}

}  // namespace

TEST_CASE("a health check sends GET with the configured path and standard headers") {
    asio::io_context io;
    HealthEndpoint endpoint(make_response(200));
    Checker checker(io, {loopback_endpoint(endpoint.port())});
    checker.start();
    test::run_until(io, [&] { return !endpoint.last_request().empty(); });
    const auto request = endpoint.last_request();
    CHECK(request.find("GET /healthz?deep=1 HTTP/1.1\r\n") == 0);
    CHECK(request.find("\r\nHost: app.test:8080\r\n") != std::string::npos);
    CHECK(request.find("\r\nConnection: close\r\n") != std::string::npos);
    CHECK(request.find("\r\nUser-Agent: oncegate\r\n") != std::string::npos);
}

TEST_CASE("failed health checks mark a server down, and 2xx or 3xx responses mark it up") {
    struct Case {
        const char* raw_response;
        const char* reason;
    };
    const auto failure =
        GENERATE(Case{"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n", "status 503"},
                 Case{"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", "status 404"},
                 Case{"SSH-2.0-OpenSSH_9.2\r\n",
                      "the response is malformed; the server has not sent any HTTP response yet, so check that it is "
                      "an HTTP server and not, for example, PHP-FPM"},
                 Case{"HTTP/1.1 200 OK\r\nContent-Length: 5, 6\r\n\r\nhello!", "the response is malformed"},
                 Case{"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", "the response is malformed"},
                 Case{"HTTP/1.1 200 OK\r\nX: ", "the response is incomplete"}, Case{"", "the response timed out"});
    const int healthy_status = GENERATE(200, 204, 302);
    if (healthy_status != 200 && std::string(failure.reason) != "status 503") return;

    asio::io_context io;
    HealthEndpoint endpoint(failure.raw_response);
    Checker checker(io, {loopback_endpoint(endpoint.port())});
    // A health check times out after one interval. If the server is meant to respond, use a long interval, so that a
    // busy machine does not report a timeout instead of the failure under test.
    if (*failure.raw_response != '\0') {
        checker.options.interval = 2s;
        checker.options.unhealthy_after = 1;
    }
    checker.start();
    checker.wait_for(0, Status::down);
    REQUIRE(checker.events.size() == 1);
    CHECK(checker.events[0].change == ServerChange::went_down);
    CHECK(checker.events[0].reason == failure.reason);

    endpoint.set_response(healthy_status == 204 ? "HTTP/1.1 204 No Content\r\n\r\n" : make_response(healthy_status));
    // Test recovery with a new checker that has the short default interval. If a check times out here, the server is
    // merely marked as up a little later.
    checker.stop();
    Checker recovery(io, {loopback_endpoint(endpoint.port())});
    recovery.options.health = checker.options.health;
    recovery.start();
    recovery.wait_for(0, Status::up);
    REQUIRE(checker.events.size() == 2);
    CHECK(checker.events[1].change == ServerChange::came_up);
}

TEST_CASE("only 502 and 504 make an upstream unreachable") {
    const auto [response, has_outage] = GENERATE(table<std::string, bool>({
        {make_response(502), true},
        {make_response(504), true},
        {"HTTP/1.1 ", false},
        {make_response(404), false},
        {make_response(500), false},
        {make_response(503), false},
        {"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", false},
    }));
    INFO(response);
    asio::io_context io;
    HealthEndpoint endpoint(response);
    Checker checker(io, {loopback_endpoint(endpoint.port())});
    checker.options.interval = 2s;  // The interval is also the timeout.
    checker.options.unhealthy_after = 1;
    checker.start();
    checker.wait_for(0, Status::down);
    CHECK(checker.options.health->has_outage() == has_outage);
}

TEST_CASE("an upstream is unreachable only while all of its current addresses are") {
    Health health(1, base::Ejection{0});
    health.set_addresses(0, {"10.0.0.1", "10.0.0.2"});
    health.set_reachable(*health.peers().front(), false);
    CHECK_FALSE(health.has_outage());
    health.set_addresses(0, {"10.0.0.1"});
    CHECK(health.has_outage());
    health.set_addresses(0, {"10.0.0.1", "10.0.0.3"});
    CHECK_FALSE(health.has_outage());
}

TEST_CASE("a server that refuses connections is marked down without affecting other servers") {
    asio::io_context io;
    const test::RefusingPort refusing;
    HealthEndpoint healthy(make_response(200));
    Checker checker(io, {loopback_endpoint(healthy.port()), loopback_endpoint(refusing.port())});
    checker.options.interval = 500ms;  // The healthy server must not time out twice in a row.
    checker.start();
    checker.wait_for(1, Status::down);
    CHECK(checker.events[0].reason == "cannot connect: Connection refused");
    const int checks = healthy.checks();
    test::run_until(io, [&] { return healthy.checks() >= checks + 2; });
    CHECK(checker.options.health->status(test::peer(*checker.options.health, 0)) == Status::up);
}

TEST_CASE("a server stays up if its consecutive failures are below the threshold") {
    asio::io_context io;
    std::atomic<int> requests = 0;
    // The status depends on the connection number because the server threads can run in any order.
    std::vector<ScriptedPeer::Script> scripts;
    for (int index = 0; index < 100; ++index) {
        scripts.emplace_back([&requests, index](RawSocket& client) {
            client.read_head();
            ++requests;
            client.send(make_response(index % 3 == 2 ? 200 : 503));
            client.wait_end();
        });
    }
    ScriptedPeer peer(std::move(scripts));
    Checker checker(io, {loopback_endpoint(peer.port())});
    checker.options.unhealthy_after = 3;
    checker.options.interval = 100ms;
    checker.start();
    test::run_until(io, [&] { return requests >= 8; });
    for (const auto& event : checker.events) CHECK(event.reason == "the response timed out");
}

TEST_CASE("a health check ignores informational responses") {
    asio::io_context io;
    HealthEndpoint endpoint("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n");
    Checker checker(io, {loopback_endpoint(endpoint.port())});
    checker.start();
    checker.wait_for(0, Status::down);
    endpoint.set_response("HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + make_response(200));
    checker.wait_for(0, Status::up);
}

TEST_CASE("health checks work over a unix socket") {
    asio::io_context io;
    ListeningSocket socket = ListeningSocket::unix_domain();
    std::atomic<bool> stop = false;
    std::atomic<bool> finished = false;
    std::thread peer([&] {
        while (!stop) {
            auto client = socket.accept();
            client.read_head();
            client.send(make_response(500));
            client.wait_end();
        }
        finished = true;
    });
    Endpoint server;
    server.authority = "localhost";
    server.unix_path = socket.path();
    Checker checker(io, {server});
    checker.options.interval = 1s;  // The interval is also the timeout, and no check may time out.
    checker.options.unhealthy_after = 1;
    checker.start();
    checker.wait_for(0, Status::down);
    CHECK(checker.events[0].reason == "status 500");
    stop = true;
    test::run_until(io, [&] { return finished.load(); });  // The thread may be waiting for one more check.
    peer.join();
}

TEST_CASE("a health check verifies the certificate of an https server") {
    asio::io_context io;
    const test::TestAuthority authority;
    const test::TestAuthority untrusted_ca("Untrusted CA");
    const test::CertificateSpec spec{"127.0.0.1", {"IP:127.0.0.1"}};
    test::TlsResponder healthy(io, authority.issue(spec), "\r\n\r\n", make_response(200));
    test::TlsResponder untrusted(io, untrusted_ca.issue(spec), "\r\n\r\n", make_response(200));
    auto first = loopback_endpoint(healthy.port());
    auto second = loopback_endpoint(untrusted.port());
    first.scheme = second.scheme = Endpoint::Scheme::https;
    net::TlsClientOptions tls_options;
    tls_options.ca = authority.certificate();
    const auto tls = net::TlsClient::load(tls_options);
    REQUIRE(tls.has_value());

    Checker checker(io, {first, second});
    checker.options.tls = *tls;
    checker.options.interval = 1s;  // Both handshakes must finish within the interval.
    checker.start();
    checker.wait_for(1, Status::down);
    CHECK(checker.events[0].reason.find("the TLS handshake failed: ") == 0);
    test::run_until(io, [&] { return healthy.handshakes() >= 2; });
    CHECK(checker.options.health->status(test::peer(*checker.options.health, 0)) == Status::up);
}

TEST_CASE("health checks can be cancelled before or during a request") {
    asio::io_context io;
    std::atomic<int> waiting = 0;
    ScriptedPeer silent([&](RawSocket& client) {
        client.read_head();
        ++waiting;
        client.send("HTTP/1.1 103 Early Hints\r\n\r\n");  // This wakes the event loop, which then reads `waiting`.
        client.wait_end();
    });
    const bool awaiting_response = GENERATE(false, true);
    Checker checker(io, {loopback_endpoint(silent.port()), loopback_endpoint(silent.port())});
    checker.options.interval = checker.options.timeout = 10s;
    checker.options.unhealthy_after = 1;
    checker.start();
    if (awaiting_response) test::run_until(io, [&] { return waiting == 2; });
    checker.stop();
    // A cancelled check must not change the server's status.
    CHECK(checker.events.empty());
    if (awaiting_response) silent.finish();
}

TEST_CASE("the checker follows the addresses of a name and checks each of them") {
    asio::io_context io;
    HealthEndpoint endpoint(make_response(200));
    test::FakeDns dns(io, {"127.0.0.1", "127.0.0.2"});
    auto server = loopback_endpoint(endpoint.port());
    server.host = "app.test";
    Checker checker(io, {server});
    checker.options.lookup = dns.lookup();
    checker.options.dns_interval = 10ms;
    checker.start();
    const auto& health = *checker.options.health;
    test::run_until(io, [&] { return health.peers().size() == 2; });
    checker.wait_for(1, Status::down);
    checker.wait_for(0, Status::up);

    // A failed lookup changes nothing.
    const std::weak_ptr<upstream::Peer> second = health.peers().at(1);
    dns.set_addresses({});
    const int lookups = dns.lookup_count();
    test::run_until(io, [&] { return dns.lookup_count() > lookups + 1; });
    CHECK(health.peers().at(1) == second.lock());

    dns.set_addresses({"127.0.0.1", "127.0.0.3"});
    test::run_until(io, [&] { return second.expired(); });
    CHECK(test::peer(health, 1).address() == "127.0.0.3");
    checker.wait_for(1, Status::down);

    dns.set_addresses({"::1", "127.0.0.1"});
    test::run_until(io, [&] { return health.peers().size() == 1; });
    CHECK(test::peer(health, 0).address().empty());
    dns.pause();  // The checker must also stop during a lookup.
    const int before_pause = dns.lookup_count();
    test::run_until(io, [&] { return dns.lookup_count() > before_pause; });
}

}  // namespace health_checker_test
