// Edge cases of pass-through routes: interim responses, trailers, HTTP/1.0 peers, stalled or disconnected peers, and
// their effect on the upstream pool.

#include <algorithm>

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace passthrough_edge_cases_test {

using namespace oncegate;
using std::chrono::milliseconds;
using test::Gate;
using test::has_line;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

ScriptedPeer::Script respond_with(std::string response) {
    return [response = std::move(response)](RawSocket& proxy) {
        for (;;) {
            try {
                proxy.read_message();
                proxy.send(response);
            } catch (const test::PeerFailure&) {
                return;
            }
        }
    };
}

const std::string empty_response = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

}  // namespace

TEST_CASE("interim responses are forwarded to HTTP/1.1 clients but not to HTTP/1.0 clients") {
    ScriptedPeer upstream(
        respond_with("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 102 Processing\r\nConnection: x\r\nX: 1\r\n\r\n"
                     "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" +
                     empty_response));
    ProxyUnderTest proxy(upstream.port());
    for (const std::string path : {"GET /plain", "POST /pay"}) {
        auto client = proxy.connect();
        client.send(path + " HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\n\r\n");
        CHECK(status_code(client.read_head()) == 100);
        const auto processing = client.read_head();
        CHECK(status_code(processing) == 102);
        CHECK_FALSE(has_line(processing, "X: 1"));
        CHECK(has_line(client.read_head(), "Link: </a>"));
        CHECK(status_code(client.read_head()) == 200);
        auto http10_client = proxy.connect();
        http10_client.send(path + " HTTP/1.0\r\nIdempotency-Key: old\r\n\r\n");
        CHECK(status_code(http10_client.read_head()) == 200);
    }
}

TEST_CASE("a client receives 100 Continue only once") {
    std::string request;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        request = proxy.read_message().head;
        proxy.send("HTTP/1.1 100 Continue\r\n\r\n" + empty_response);
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("PUT / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n");
    client.expect("HTTP/1.1 100 Continue\r\n\r\n");
    client.send("ok");
    CHECK(status_code(client.read_head()) == 200);
    CHECK(request.find("Expect") == std::string::npos);
}

TEST_CASE("a pass-through route forwards trailers in both directions except to HTTP/1.0 clients") {
    std::string body;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        for (int i = 0; i < 2; ++i) {
            proxy.read_head();
            if (i == 0) body = proxy.read_until("\r\n\r\n");
            proxy.send(
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\nX-Sum: 7\r\nHost: evil\r\n\r\n");
        }
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send(
        "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\nX-Up: 1\r\nAuthorization: "
        "no\r\n\r\n");
    CHECK(status_code(client.read_head()) == 200);
    client.expect("2\r\nok\r\n0\r\nX-Sum: 7\r\n\r\n");
    CHECK(body == "3\r\nabc\r\n0\r\nX-Up: 1\r\n\r\n");
    auto http10_client = proxy.connect();
    http10_client.send("GET / HTTP/1.0\r\nHost: a\r\n\r\n");
    CHECK(http10_client.read_all().ends_with("\r\n\r\nok"));
}

TEST_CASE("a close-delimited response reaches HTTP/1.1 and HTTP/1.0 clients in full") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.0 200 OK\r\n\r\nold but ");
        proxy.send("whole");
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    for (int i = 0; i < 2; ++i) {  // The client connection stays open.
        client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        const auto response = client.read_message();
        INFO(response.head);
        CHECK(has_line(response.head, "Transfer-Encoding: chunked"));
        std::string body;
        for (std::size_t pos = 0; response.body.compare(pos, 1, "0") != 0;) {
            const auto size = std::stoul(response.body.substr(pos), nullptr, 16);
            const auto begin = response.body.find("\r\n", pos) + 2;
            body += response.body.substr(begin, size);
            pos = begin + size + 2;
        }
        CHECK(body == "old but whole");
    }
    auto http10_client = proxy.connect();
    http10_client.send("GET / HTTP/1.0\r\nHost: a\r\n\r\n");
    CHECK(http10_client.read_all().ends_with("\r\n\r\nold but whole"));
}

TEST_CASE("a HEAD response to an HTTP/1.0 client has no Transfer-Encoding") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("HEAD / HTTP/1.0\r\nHost: a\r\n\r\n");
    CHECK(client.read_all().find("Transfer-Encoding") == std::string::npos);
}

TEST_CASE("a stalled request body gets 408 and the connection is closed") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(),
                         [](config::Config& config) { config.server.timeouts.body_idle = milliseconds(500); });
    for (const std::string path : {"/plain", "/pay"}) {
        auto client = proxy.connect();
        client.send("POST " + path + " HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nContent-Length: 9\r\n\r\nsome");
        const auto response = client.read_message();
        CHECK(status_code(response.head) == 408);
        CHECK(has_line(response.head, "Connection: close"));
        CHECK(client.wait_end() == RawSocket::End::closed);
    }
}

TEST_CASE("an oversized chunked body gets 413 and the connection is closed") {
    ScriptedPeer upstream([](RawSocket& proxy) { proxy.wait_end(); });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) { config.server.limits.request_body = 10; });
    auto client = proxy.connect();
    client.send("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nb\r\n0123456789a\r\n");
    const auto response = client.read_message();
    CHECK(status_code(response.head) == 413);
    CHECK(has_line(response.head, "Connection: close"));
}

TEST_CASE("an error response closes the connection if much of the request body is unread") {
    test::RefusingPort closed_port;
    const ProxyUnderTest proxy(closed_port.port());
    auto client = proxy.connect();
    client.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 10000000\r\n\r\nx");
    const auto response = client.read_message();
    CHECK(status_code(response.head) == 502);
    CHECK(has_line(response.head, "Connection: close"));
    auto small = proxy.connect();
    small.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc");
    CHECK_FALSE(has_line(small.read_message().head, "Connection: close"));
}

TEST_CASE("a client disconnect during a download closes the upstream connection") {
    Gate disconnected;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n");
        disconnected.wait();
        try {
            for (;;) proxy.send("3\r\nabc\r\n");
        } catch (const test::PeerFailure&) {  // Expected: the proxy closed the connection.
        }
    });
    ProxyUnderTest proxy(upstream.port());
    {
        auto client = proxy.connect();
        client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        client.read_until("abc");
        client.reset();
    }
    disconnected.open();
    upstream.finish();
}

TEST_CASE("a client disconnect during an upload closes the upstream connection") {
    Gate arrived;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_until("some");
        arrived.open();
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\nsome");
    arrived.wait();
    client.close();
    upstream.finish();
}

TEST_CASE("a client that stops reading gets a connection reset instead of a normal close") {
    Gate arrived;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_head();
        arrived.open();
        proxy.send("HTTP/1.1 200 OK\r\n\r\n");  // The body is close-delimited.
        const std::string chunk(1U << 20, 'x');
        try {
            for (;;) proxy.send(chunk);
        } catch (const test::PeerFailure&) {
        }
    });
    ProxyUnderTest proxy(upstream.port(),
                         [](config::Config& config) { config.server.timeouts.body_idle = milliseconds(60); });
    auto client = proxy.connect();
    client.shrink_receive_buffer();
    client.send("GET / HTTP/1.0\r\nHost: a\r\n\r\n");
    arrived.wait();
    upstream.finish();
    CHECK(client.wait_end() == RawSocket::End::reset);
}

TEST_CASE("an upstream connection is not reused close to its Keep-Alive timeout") {
    ScriptedPeer upstream(respond_with("HTTP/1.1 200 OK\r\nKeep-Alive: timeout=1, max=9\r\nContent-Length: 0\r\n\r\n"));
    ProxyUnderTest proxy(upstream.port());
    for (int i = 0; i < 2; ++i) CHECK(status_code(proxy.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").head) == 200);
    CHECK(status_code(proxy.send(test::pay("k")).head) == 200);
    CHECK(upstream.connections() == 3);
    ScriptedPeer long_keep_alive(
        respond_with("HTTP/1.1 200 OK\r\nKeep-Alive: timeout=60\r\nContent-Length: 0\r\n\r\n"));
    ProxyUnderTest other(long_keep_alive.port());
    for (int i = 0; i < 2; ++i) CHECK(status_code(other.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").head) == 200);
    CHECK(status_code(other.send(test::pay("k")).head) == 200);
    CHECK(long_keep_alive.connections() == 1);
}

TEST_CASE("a server that closes the connection without a response is ejected") {
    const std::string request = GENERATE(std::string("GET / HTTP/1.1\r\nHost: a\r\n\r\n"), test::pay("k"));
    ScriptedPeer bad([](RawSocket& proxy) {
        proxy.read_head();
        proxy.close();
    });
    ScriptedPeer good(respond_with(empty_response));
    ProxyUnderTest proxy(bad.port(), [&](config::Config& config) {
        auto& target = config.upstreams[0];
        target.servers.push_back(target.servers[0]);
        target.servers[1].port = good.port();
        target.ejection.failures = 1;
    });
    CHECK(status_code(proxy.send(request).head) == 502);
    for (int i = 0; i < 6; ++i) CHECK(status_code(proxy.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").head) == 200);
    CHECK(bad.connections() == 1);
}

TEST_CASE("a truncated request body does not count as a server failure") {
    Gate arrived;
    std::vector<ScriptedPeer::Script> scripts{[&](RawSocket& proxy) {
                                                  proxy.read_until("some");
                                                  arrived.open();
                                                  proxy.wait_end();
                                              },
                                              respond_with(empty_response)};
    ScriptedPeer first(scripts);
    ScriptedPeer second(respond_with("HTTP/1.1 418 Other\r\nContent-Length: 0\r\n\r\n"));
    ProxyUnderTest proxy(first.port(), [&](config::Config& config) {
        auto& target = config.upstreams[0];
        target.servers.push_back(target.servers[0]);
        target.servers[1].port = second.port();
        target.ejection.failures = 1;
    });
    auto client = proxy.connect();
    client.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\nsome");
    arrived.wait();
    client.half_close();
    CHECK(status_code(client.read_message().head) == 400);
    std::vector<int> statuses;
    for (int i = 0; i < 4; ++i) statuses.push_back(status_code(proxy.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").head));
    std::sort(statuses.begin(), statuses.end());
    CHECK(statuses == std::vector<int>{200, 200, 418, 418});
}

TEST_CASE("a long series of interim responses is forwarded") {
    std::string response;
    for (int i = 0; i < 100; ++i) response += "HTTP/1.1 102 Processing\r\n\r\n";
    ScriptedPeer upstream(respond_with(response + empty_response));
    ProxyUnderTest proxy(upstream.port());
    for (const std::string path : {"GET /plain", "POST /pay"}) {
        auto client = proxy.connect();
        client.send(path + " HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\n\r\n");
        for (int i = 0; i < 100; ++i) CHECK(status_code(client.read_head()) == 102);
        CHECK(status_code(client.read_head()) == 200);
    }
}

TEST_CASE("a 204 response to HEAD or GET has no framing headers") {
    ScriptedPeer upstream(respond_with("HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n"));
    ProxyUnderTest proxy(upstream.port());
    for (const std::string method : {"HEAD", "GET"}) {
        auto client = proxy.connect();
        client.send(method + " /plain HTTP/1.1\r\nHost: a\r\n\r\n");
        const auto head = client.read_head();
        CHECK(status_code(head) == 204);
        CHECK(head.find("Content-Length") == std::string::npos);
        CHECK(head.find("Transfer-Encoding") == std::string::npos);
    }
}

TEST_CASE("a truncated 200 response is counted as an upstream failure") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_message();
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf");
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("GET /plain HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(status_code(client.read_head()) == 200);
    CHECK_THROWS_AS(client.read(10), test::PeerFailure);
    // The proxy has one thread, so the first request's metrics are recorded by the time this request completes.
    proxy.send("GET /.well-known/idempotency HTTP/1.1\r\nHost: a\r\n\r\n");
    const auto metrics = proxy.metrics();
    CHECK(metrics.find(R"(oncegate_requests_total{outcome="bad_gateway",route="rest"} 1)") != std::string::npos);
    CHECK(metrics.find(R"(oncegate_upstream_failures_total{kind="reset",upstream="target"} 1)") != std::string::npos);
}

}  // namespace passthrough_edge_cases_test
