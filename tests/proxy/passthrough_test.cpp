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

TEST_CASE("a pass-through route forwards the target and invalid keys unchanged", "[R1][R3][R126]") {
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

TEST_CASE("a response that arrives before the request is complete is relayed", "[R128]") {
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

TEST_CASE("pipelined requests get their responses in order", "[R129]") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        for (;;) {
            try {
                const auto request = proxy.read_message();
                const auto path = request.head.substr(4, 2);
                proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n" + path);
            } catch (const test::PeerFailure&) {
                return;
            }
        }
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send(
        "GET /1 HTTP/1.1\r\nHost: a\r\n\r\nGET /2 HTTP/1.1\r\nHost: a\r\n\r\nGET /3 HTTP/1.1\r\nHost: a\r\n\r\n");
    for (const auto* path : {"/1", "/2", "/3"}) CHECK(client.read_message().body == path);
}

TEST_CASE("a HEAD response retains its Content-Length and has no body", "[R76]") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 12345\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("HEAD /h HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    const auto response = client.read_all();
    CHECK(has_line(response, "Content-Length: 12345"));
    CHECK(response.ends_with("\r\n\r\n"));
}

TEST_CASE("an HTTP/1.0 client gets a close-delimited body instead of chunks", "[R127]") {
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

TEST_CASE("a truncated pass-through response resets the client connection", "[R147]") {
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

TEST_CASE("a request over the concurrency limit gets 503 immediately", "[R148]") {
    Gate resume;
    Gate arrived;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_head();
        arrived.open();
        resume.wait();
        proxy.send("HTTP/1.1 204 No Content\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) { config.server.limits.in_flight = 1; });
    auto first = proxy.connect();
    first.send("GET /slow HTTP/1.1\r\nHost: a\r\n\r\n");
    arrived.wait();
    const auto rejected = proxy.send("GET /next HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(status_code(rejected.head) == 503);
    CHECK(has_line(rejected.head, "Retry-After: 1"));
    CHECK(rejected.body.find("#overloaded") != std::string::npos);
    resume.open();
    CHECK(status_code(first.read_head()) == 204);
}

TEST_CASE("a forwarding loop is detected from Via and rejected with 508", "[R122]") {
    test::RefusingPort closed_port;
    const ProxyUnderTest proxy(closed_port.port());
    const auto rejected = proxy.send("GET / HTTP/1.1\r\nHost: a\r\nVia: 1.1 elsewhere, 1.1 oncegate-test\r\n\r\n");
    CHECK(status_code(rejected.head) == 508);
}

TEST_CASE("an unsupported Expect value gets 417 and CONNECT gets 501", "[R123][R135]") {
    test::RefusingPort closed_port;
    const ProxyUnderTest proxy(closed_port.port());
    CHECK(status_code(proxy.send("POST / HTTP/1.1\r\nHost: a\r\nExpect: magic\r\nContent-Length: 0\r\n\r\n").head) ==
          417);
    CHECK(status_code(proxy.send("CONNECT a:443 HTTP/1.1\r\nHost: a:443\r\n\r\n").head) == 501);
}

TEST_CASE("a client that expects 100 Continue receives it before sending the body", "[R123]") {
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

TEST_CASE("an oversized request gets 413 instead of 100 Continue", "[R123][R131]") {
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

TEST_CASE("an upstream reset during an upload yields 502", "[R120]") {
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

TEST_CASE("an event stream's head is forwarded before its body arrives", "[R89]") {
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

TEST_CASE("shutdown during an upload releases all resources", "[R148]") {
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

TEST_CASE("a connection over the limit gets 503 and is closed", "[R148]") {
    test::RefusingPort closed_port;
    const ProxyUnderTest proxy(closed_port.port(),
                               [](config::Config& config) { config.server.limits.connections = 1; });
    auto first = proxy.connect();
    first.send("GET /.well-known/idempotency HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(status_code(first.read_message().head) == 200);
    auto second = proxy.connect();
    const auto rejected = second.read_message();
    CHECK(status_code(rejected.head) == 503);
    CHECK(has_line(rejected.head, "Connection: close"));
    CHECK(second.wait_end() == RawSocket::End::closed);
}

}  // namespace passthrough_test
