// A pass-through route with `retries` repeats a failed safe request unless the upstream has started to respond.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace retry_test {

using namespace oncegate;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

void close_after_head(RawSocket& proxy) {
    proxy.read_head();
    proxy.close();
}

void respond_ok(RawSocket& proxy) {
    proxy.read_message();
    proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok");
    proxy.close();
}

ProxyUnderTest::Adjust with_retries(unsigned retries) {
    return [retries](config::Config& config) {
        for (auto& route : config.routes) route.retries = retries;
    };
}

}  // namespace

TEST_CASE("a safe request is retried after a connection failure if the route enables retries") {
    for (const std::string method : {"GET", "HEAD", "OPTIONS"}) {
        ScriptedPeer upstream({close_after_head, respond_ok});
        ProxyUnderTest proxy(upstream.port(), with_retries(1));
        auto client = proxy.connect();
        client.send(method + " / HTTP/1.1\r\nHost: a\r\n\r\n");
        CHECK(status_code(client.read_head()) == 200);
        CHECK(upstream.connections() == 2);
    }
}

TEST_CASE("requests are not retried by default") {
    ScriptedPeer upstream({close_after_head, respond_ok});
    ProxyUnderTest proxy(upstream.port());
    CHECK(status_code(proxy.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").head) == 502);
    CHECK(upstream.connections() == 1);
}

TEST_CASE("retries stop at the configured limit") {
    ScriptedPeer upstream(close_after_head);
    ProxyUnderTest proxy(upstream.port(), with_retries(2));
    const auto response = proxy.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(status_code(response.head) == 502);
    CHECK(response.body.find("#upstream-failed") != std::string::npos);
    CHECK(upstream.connections() == 3);
}

TEST_CASE("a safe request is retried after a response timeout") {
    ScriptedPeer upstream({[](RawSocket& proxy) {
                               proxy.read_head();
                               proxy.wait_end();
                           },
                           respond_ok});
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        config.routes[1].retries = 1;
        config.upstreams[0].timeouts.response = std::chrono::seconds(1);  // The second attempt must not time out.
    });
    CHECK(status_code(proxy.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").head) == 200);
}

TEST_CASE("a request with an unsafe method or a body is never retried") {
    const std::string requests[] = {"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n",
                                    "DELETE / HTTP/1.1\r\nHost: a\r\n\r\n",
                                    "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n",
                                    "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx",
                                    "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx",
                                    "POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nContent-Length: 0\r\n\r\n"};
    for (const auto& request : requests) {
        ScriptedPeer upstream({[](RawSocket& proxy) {
                                   proxy.read_message();
                                   proxy.close();
                               },
                               respond_ok});
        ProxyUnderTest proxy(upstream.port(), with_retries(5));
        const auto response = proxy.send(request);
        CHECK(status_code(response.head) == 502);
        CHECK(response.body.find("#upstream-failed") != std::string::npos);
        CHECK(upstream.connections() == 1);
    }
}

TEST_CASE("a request is not retried after its response has started") {
    SECTION("an interim response was forwarded") {
        ScriptedPeer upstream({[](RawSocket& proxy) {
                                   proxy.read_head();
                                   proxy.send("HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n");
                                   proxy.close();
                               },
                               respond_ok});
        ProxyUnderTest proxy(upstream.port(), with_retries(5));
        auto client = proxy.connect();
        client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        CHECK(status_code(client.read_head()) == 103);
        CHECK(status_code(client.read_head()) == 502);
        CHECK(upstream.connections() == 1);
    }
    SECTION("the head was forwarded") {
        ScriptedPeer upstream({[](RawSocket& proxy) {
                                   proxy.read_head();
                                   proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf");
                                   proxy.close();
                               },
                               respond_ok});
        ProxyUnderTest proxy(upstream.port(), with_retries(5));
        auto client = proxy.connect();
        client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        CHECK(client.wait_end() == RawSocket::End::reset);
        CHECK(upstream.connections() == 1);
    }
    SECTION("the head is malformed") {
        ScriptedPeer upstream({[](RawSocket& proxy) {
                                   proxy.read_head();
                                   proxy.send("HTTP/1.1 200 OK\r\nBad Name: x\r\n\r\n");
                                   proxy.wait_end();
                               },
                               respond_ok});
        ProxyUnderTest proxy(upstream.port(), with_retries(5));
        CHECK(status_code(proxy.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").head) == 502);
        CHECK(upstream.connections() == 1);
    }
}

}  // namespace retry_test
