// On a route that enables `upgrade`, a 101 response turns the client and upstream connections into a tunnel. Other
// routes remove the Upgrade header and treat a 101 as an upstream failure.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace upgrade_test {

using namespace oncegate;
using namespace std::string_literals;
using test::Gate;
using test::has_line;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

constexpr std::string_view upgrade_request =
    "GET /chat HTTP/1.1\r\nHost: a\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n"
    "Sec-WebSocket-Key: abc\r\n\r\n";
constexpr std::string_view upgrade_response =
    "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    "Sec-WebSocket-Accept: xyz\r\n\r\n";

void enable_upgrade(config::Config& config) { config.routes[1].upgrade = true; }

/// Performs the upgrade handshake and returns the client socket.
RawSocket open_tunnel(const ProxyUnderTest& proxy) {
    auto client = proxy.connect();
    client.send(upgrade_request);
    REQUIRE(status_code(client.read_head()) == 101);
    return client;
}

}  // namespace

TEST_CASE("a 101 is forwarded with its headers and opens a bidirectional tunnel") {
    std::string request;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        request = proxy.read_head();
        proxy.send(std::string(upgrade_response) + "first from the server");
        proxy.expect("early client data");
        proxy.send("\0\r\n\r\nHTTP/1.1 400"s);
        proxy.expect("more\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), enable_upgrade);
    auto client = proxy.connect();
    client.send(std::string(upgrade_request) + "early client data");
    const auto head = client.read_head();
    CHECK(head.starts_with("HTTP/1.1 101 Switching Protocols\r\n"));
    CHECK(has_line(head, "Connection: upgrade"));
    CHECK(has_line(head, "Upgrade: websocket"));
    CHECK(has_line(head, "Sec-WebSocket-Accept: xyz"));
    client.expect("first from the server");
    client.expect("\0\r\n\r\nHTTP/1.1 400"s);
    client.send("more\n");
    client.close();
    upstream.finish();
    CHECK(has_line(request, "Connection: upgrade"));
    CHECK(has_line(request, "Upgrade: websocket"));
    CHECK(has_line(request, "Sec-WebSocket-Key: abc"));
}

TEST_CASE("a client half-close is forwarded and the upstream can still send") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send(upgrade_response);
        CHECK(proxy.read_all() == "everything");  // Reads until the client half-closes.
        proxy.send("still here");
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port(), enable_upgrade);
    auto client = open_tunnel(proxy);
    client.send("everything");
    client.half_close();
    CHECK(client.read_all() == "still here");
    upstream.finish();
}

TEST_CASE("an upstream half-close is forwarded and the client can still send") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send(upgrade_response);
        proxy.half_close();
        CHECK(proxy.read_all() == "late data");
    });
    ProxyUnderTest proxy(upstream.port(), enable_upgrade);
    auto client = open_tunnel(proxy);
    CHECK(client.read_all().empty());
    client.send("late data");
    client.half_close();
    upstream.finish();
}

TEST_CASE("a reset on one side of a tunnel resets the other side") {
    Gate finished;
    RawSocket::End end{};
    std::vector<ScriptedPeer::Script> scripts{[](RawSocket& proxy) {
                                                  proxy.read_head();
                                                  proxy.send(upgrade_response);
                                                  proxy.read(2);
                                                  proxy.reset();
                                              },
                                              [&](RawSocket& proxy) {
                                                  proxy.read_head();
                                                  proxy.send(upgrade_response);
                                                  end = proxy.wait_end();
                                                  finished.open();
                                              }};
    ScriptedPeer upstream(scripts);
    ProxyUnderTest proxy(upstream.port(), enable_upgrade);
    auto client = open_tunnel(proxy);
    client.send("go");
    CHECK(client.wait_end() == RawSocket::End::reset);
    open_tunnel(proxy).reset();
    finished.wait();
    CHECK(end == RawSocket::End::reset);
    upstream.finish();
}

TEST_CASE("an idle tunnel is closed after the idle timeout") {
    auto end = RawSocket::End();  // Checked on the main thread because Catch2 assertions are not thread-safe.
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_head();
        proxy.send(upgrade_response);
        end = proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        enable_upgrade(config);
        config.upstreams[0].timeouts.idle = std::chrono::milliseconds(60);
    });
    auto client = open_tunnel(proxy);
    CHECK(client.wait_end() == RawSocket::End::closed);
    upstream.finish();
    CHECK(end == RawSocket::End::closed);
}

TEST_CASE("shutdown with an open tunnel releases all resources") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send(upgrade_response);
        proxy.wait_end();
    });
    RawSocket client(-1);
    {
        ProxyUnderTest proxy(upstream.port(), enable_upgrade);
        client = open_tunnel(proxy);
    }
    client.wait_end();  // Sanitizer builds also check for leaks and use after free.
}

TEST_CASE("a rejected upgrade is relayed and the connection is reused") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send(
            "HTTP/1.1 426 Upgrade Required\r\nUpgrade: other/2\r\nConnection: upgrade\r\nContent-Length: 2\r\n\r\nno");
        CHECK(proxy.read_head().starts_with("GET /next "));
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nyes");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), enable_upgrade);
    auto client = proxy.connect();
    client.send(upgrade_request);
    const auto rejected = client.read_message();
    CHECK(status_code(rejected.head) == 426);
    CHECK(has_line(rejected.head, "Upgrade: other/2"));
    CHECK(rejected.body == "no");
    client.send("GET /next HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(client.read_message().body == "yes");
    CHECK(upstream.connections() == 1);
}

TEST_CASE("the Upgrade header is removed from a request with a body") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        const auto message = proxy.read_message();
        CHECK(message.head.find("pgrade") == std::string::npos);
        CHECK(message.body == "abc");
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), enable_upgrade);
    CHECK(status_code(proxy
                          .send("POST /up HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
                                "Content-Length: 3\r\n\r\nabc")
                          .head) == 200);
}

TEST_CASE("an unsolicited 101 or a switch to the wrong protocol yields 502") {
    const std::string other = "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: other\r\n\r\n";
    ScriptedPeer upstream([&](RawSocket& proxy) {
        const auto head = proxy.read_message().head;
        proxy.send(head.find("/chat") == std::string::npos ? std::string(upgrade_response) : other);
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), enable_upgrade);
    const auto response = proxy.send("GET /plain HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(status_code(response.head) == 502);
    CHECK(response.body.find("#upstream-failed") != std::string::npos);
    CHECK(status_code(proxy.send(upgrade_request).head) == 502);
    CHECK(status_code(proxy.send(test::pay("k")).head) == 502);
}

}  // namespace upgrade_test
