// Pass-through routes stream messages unchanged in both directions. An early response ends the upload.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace passthrough_test {

using namespace oncegate;
using test::Gate;
using test::has_line;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

TEST_CASE("a pass-through route forwards the target and invalid keys unchanged") {
    std::string head;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        head = proxy.read_message().head;
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    const auto response = proxy.send(
        "PUT /a//b/../c%2e?x=%20y HTTP/1.1\r\nHost: api.test\r\nidempotency-KEY: broken\"\r\nIdempotency-Key: twice\r\n"
        "Content-Length: 3\r\n\r\nabc");
    CHECK(response.body == "ok");
    CHECK(head.starts_with("PUT /a//b/../c%2e?x=%20y HTTP/1.1\r\n"));
    CHECK(has_line(head, "idempotency-KEY: broken\""));
    CHECK(has_line(head, "Idempotency-Key: twice"));
    CHECK(has_line(head, "Host: api.test"));
    CHECK(proxy.store().records() == 0);
}

TEST_CASE("body chunks are streamed in both directions") {
    Gate request_chunk_arrived;
    Gate response_chunk_arrived;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_head();
        proxy.expect("4\r\nhalf\r\n");
        request_chunk_arrived.open();
        proxy.expect("4\r\nmore\r\n0\r\n\r\n");
        proxy.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\none\r\n");
        response_chunk_arrived.wait();
        proxy.send("3\r\ntwo\r\n0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("POST /stream HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n");
    request_chunk_arrived.wait();  // The chunk is forwarded before the request is complete.
    client.send("4\r\nmore\r\n0\r\n\r\n");
    CHECK(status_code(client.read_head()) == 200);
    client.expect("3\r\none\r\n");
    response_chunk_arrived.open();
    client.expect("3\r\ntwo\r\n0\r\n\r\n");
}

TEST_CASE("a response that arrives before the request is complete is relayed") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.1 413 No\r\nContent-Length: 3\r\nConnection: close\r\n\r\nbig");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\nstart");
    const auto response = client.read_message();
    CHECK(status_code(response.head) == 413);
    CHECK(response.body == "big");
    CHECK(has_line(response.head, "Connection: close"));
}

TEST_CASE("an HTTP/1.0 client gets a close-delimited body instead of chunks") {
    std::string head;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        head = proxy.read_head();
        proxy.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("GET /old HTTP/1.0\r\n\r\n");
    const auto response = client.read_all();
    CHECK(response.find("Transfer-Encoding") == std::string::npos);
    CHECK(response.ends_with("\r\n\r\nabc"));
    CHECK(has_line(head, "Host: 127.0.0.1"));  // The upstream request uses HTTP/1.1, which requires Host.
}

TEST_CASE("a truncated pass-through response resets the client connection") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n");
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("GET /cut HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(client.wait_end() == RawSocket::End::reset);
}

TEST_CASE("an unsupported Expect value gets 417 and CONNECT gets 501") {
    test::RefusingPort closed_port;
    const ProxyUnderTest proxy(closed_port.port());
    CHECK(status_code(proxy.send("POST / HTTP/1.1\r\nHost: a\r\nExpect: magic\r\nContent-Length: 0\r\n\r\n").head) ==
          417);
    CHECK(status_code(proxy.send("CONNECT a:443 HTTP/1.1\r\nHost: a:443\r\n\r\n").head) == 501);
}

TEST_CASE("a client that expects 100 Continue receives it before sending the body") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_message();
        proxy.send("HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    for (const auto* path : {"/pay", "/plain"}) {
        auto client = proxy.connect();
        client.send(std::string("POST ") + path +
                    " HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n");
        client.expect("HTTP/1.1 100 Continue\r\n\r\n");
        client.send("{}");
        CHECK(status_code(client.read_head()) == 201);
    }
}

TEST_CASE("an oversized request gets 413 instead of 100 Continue") {
    test::RefusingPort closed_port;
    const ProxyUnderTest proxy(closed_port.port(),
                               [](config::Config& config) { config.server.limits.request_body = 10; });
    for (const auto* path : {"/pay", "/plain"}) {
        auto client = proxy.connect();
        client.send(std::string("POST ") + path +
                    " HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nExpect: 100-continue\r\nContent-Length: 11\r\n\r\n");
        CHECK(status_code(client.read_message().head) == 413);
    }
}

TEST_CASE("an upstream reset during an upload yields 502") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.reset();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\nstart");
    const auto response = client.read_message();
    CHECK(status_code(response.head) == 502);
    CHECK(response.body.find("#upstream-failed") != std::string::npos);
}

TEST_CASE("an event stream's head is forwarded before its body arrives") {
    Gate read_head;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_message();
        proxy.send(
            "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\nContent-Length: 2\r\n\r\n");
        read_head.wait();
        proxy.send("ok");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    for (const auto* path : {"/plain", "/pay"}) {
        auto client = proxy.connect();
        client.send(std::string("POST ") + path +
                    " HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nContent-Length: 0\r\n\r\n");
        CHECK(status_code(client.read_head()) == 200);
        read_head.open();
        client.expect("ok");
    }
}

TEST_CASE("shutdown during an upload releases all resources") {
    Gate arrived;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_head();
        arrived.open();
        proxy.wait_end();
    });
    RawSocket client(-1);
    {
        ProxyUnderTest proxy(upstream.port());
        client = proxy.connect();
        client.send("POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\nstart");
        arrived.wait();
    }
    client.wait_end();  // Sanitizer builds also check for leaks and use after free.
}

}  // namespace passthrough_test
