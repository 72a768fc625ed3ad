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

}  // namespace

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

}  // namespace refresh_test
