// Keyed requests whose upstream responds or fails before it has read the complete request body.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace early_response_test {

using namespace oncegate;
using test::Gate;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

/// A body size that exceeds the kernel's socket buffers.
constexpr std::size_t large_body_bytes = 12U << 20;

/// The timeout must not expire during a test.
void long_write_timeout(config::Config& config) { config.server.timeouts.body_idle = std::chrono::minutes(10); }

}  // namespace

TEST_CASE("an early rejection of a large keyed request is relayed immediately") {
    const auto body_bytes = GENERATE(as<std::size_t>(), proxy::max_memory_body_bytes, large_body_bytes);
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.1 413 No\r\nContent-Length: 3\r\nConnection: close\r\n\r\nbig");
        proxy.wait_end();
    });
    if (body_bytes < large_body_bytes) upstream.limit_buffering();
    ProxyUnderTest proxy(upstream.port(), long_write_timeout);
    const auto request = pay("k", std::string(body_bytes, 'x'));
    const auto first = proxy.send(request);
    CHECK(status_code(first.head) == 413);
    CHECK(first.body == "big");
    CHECK(status_code(proxy.send(request).head) == 413);  // The 413 was recorded and is replayed.
    CHECK(upstream.connections() == 1);
}

TEST_CASE("an upstream that starts its response early still receives the complete body") {
    const auto body_bytes = GENERATE(as<std::size_t>(), proxy::max_memory_body_bytes, large_body_bytes);
    Gate finished;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n");
        const auto body = proxy.read(body_bytes);
        CHECK(body == std::string(body_bytes, 'x'));
        proxy.send("2\r\nok\r\n0\r\n\r\n");
        CHECK(proxy.read_head().starts_with("GET /next "));  // The connection is reused.
        proxy.send("HTTP/1.1 204 No Content\r\n\r\n");
        finished.wait();
    });
    if (body_bytes < large_body_bytes) upstream.limit_buffering();
    ProxyUnderTest proxy(upstream.port(), long_write_timeout);
    const auto response = proxy.send(pay("k", std::string(body_bytes, 'x')));
    CHECK(status_code(response.head) == 200);
    // The proxy streams the response if the upload takes long, and buffers it otherwise.
    const bool is_streamed = test::has_line(response.head, "Transfer-Encoding: chunked");
    CHECK(response.body == (is_streamed ? "2\r\nok\r\n0\r\n\r\n" : "ok"));
    CHECK(status_code(proxy.send("GET /next HTTP/1.1\r\nHost: a\r\n\r\n").head) == 204);
    finished.open();
    upstream.finish();
}

TEST_CASE("an upstream reset during a large keyed upload leaves the outcome unknown") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_head();
        proxy.read(100'000);
        proxy.reset();
    });
    ProxyUnderTest proxy(upstream.port(), long_write_timeout);
    const auto request = pay("k", std::string(large_body_bytes, 'x'));
    CHECK(status_code(proxy.send(request).head) == 502);
    const auto retry = proxy.send(request);
    CHECK(status_code(retry.head) == 409);
    CHECK(retry.body.find("#outcome-unknown") != std::string::npos);
    CHECK(upstream.connections() == 1);
}

TEST_CASE("shutdown during a large keyed upload releases all resources") {
    Gate arrived;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_head();
        arrived.open();
        try {
            proxy.wait_end();
        } catch (const test::PeerFailure&) {
        }
    });
    RawSocket client(-1);
    {
        ProxyUnderTest proxy(upstream.port(), long_write_timeout);
        client = proxy.connect();
        client.send(pay("k", std::string(large_body_bytes, 'x')));
        arrived.wait();
    }
    client.wait_end();  // Sanitizer builds also check for leaks and use after free.
}

}  // namespace early_response_test
