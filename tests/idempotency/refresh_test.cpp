// With `replay.mode: refresh`, a retry gets the current state of the created resource, or the recorded response if the
// resource cannot be fetched. The Idempotency-Refreshed header distinguishes the two cases.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace refresh_test {

using namespace oncegate;
using test::has_line;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

void enable_refresh(config::Config& config) {
    config.routes[0].policy->replay.mode = core::ReplayRule::Content::refresh;
}

ScriptedPeer::Script respond_created(std::string location) {
    return [location = std::move(location)](RawSocket& proxy) {
        proxy.read_message();
        proxy.send("HTTP/1.1 201 Created\r\nLocation: " + location +
                   "\r\nX-State: new\r\nContent-Length: 3\r\nConnection: close\r\n\r\nnew");
        proxy.close();
    };
}

ScriptedPeer::Script respond_to_refresh(std::string response) {
    return [response = std::move(response)](RawSocket& proxy) {
        proxy.expect("GET /pay/17?full=1 HTTP/1.1\r\n");
        proxy.read_head();
        proxy.send(response);
        proxy.close();
    };
}

const std::string settled =
    "HTTP/1.1 200 OK\r\nX-State: settled\r\nContent-Length: 7\r\nConnection: close\r\n\r\nsettled";

}  // namespace

TEST_CASE("a refreshed replay combines the recorded status and Location with the current body") {
    ScriptedPeer upstream({respond_created("/pay/17?full=1"), respond_to_refresh(settled)});
    ProxyUnderTest proxy(upstream.port(), enable_refresh);
    const auto first = proxy.send(pay("k"));
    CHECK(first.head.find("Idempotency-Refreshed") == std::string::npos);

    const auto retry = proxy.send(pay("k"));
    CHECK(status_code(retry.head) == 201);
    CHECK(has_line(retry.head, "Location: /pay/17?full=1"));
    CHECK(has_line(retry.head, "X-State: settled"));
    CHECK(has_line(retry.head, "Idempotent-Replayed: true"));
    CHECK(has_line(retry.head, "Idempotency-Refreshed: true"));
    CHECK(retry.body == "settled");
    upstream.finish();
    // Poll, because the proxy updates the counter after it sends the response.
    const std::string line = "oncegate_requests_total{outcome=\"refreshed\",route=\"pay\"} 1\n";
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(10);
    while (proxy.metrics().find(line) == std::string::npos) {
        if (std::chrono::steady_clock::now() > deadline) FAIL("timed out waiting for the request counter");
        std::this_thread::yield();
    }
}

TEST_CASE("a failed refresh falls back to the recorded response and marks it as not refreshed") {
    const auto response =
        GENERATE(as<std::string>(), "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
                 "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort",
                 "HTTP/1.1 200 OK\r\nContent-Length: 1048577\r\n\r\n" + std::string(1'048'577, 'x'), "");
    ScriptedPeer upstream({respond_created("/pay/17?full=1"), respond_to_refresh(response)});
    ProxyUnderTest proxy(upstream.port(), enable_refresh);
    proxy.send(pay("k"));
    const auto retry = proxy.send(pay("k"));
    CHECK(status_code(retry.head) == 201);
    CHECK(retry.body == "new");
    CHECK(has_line(retry.head, "X-State: new"));
    CHECK(has_line(retry.head, "Idempotent-Replayed: true"));
    CHECK(has_line(retry.head, "Idempotency-Refreshed: false"));
}

TEST_CASE("a refresh does not follow a Location on another host") {
    ScriptedPeer upstream({respond_created("http://elsewhere.example/pay/17"), respond_to_refresh(settled)});
    ProxyUnderTest proxy(upstream.port(), enable_refresh);
    proxy.send(pay("k"));
    const auto retry = proxy.send(pay("k"));
    CHECK(retry.body == "new");
    CHECK(has_line(retry.head, "Idempotency-Refreshed: false"));
    CHECK(upstream.connections() == 1);
}

}  // namespace refresh_test
