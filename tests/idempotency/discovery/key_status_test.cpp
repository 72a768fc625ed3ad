// The read-only status endpoint reports the state of a key, but only to a client in the key's scope.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace discovery_key_status_test {

using namespace oncegate;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

void enable_status_endpoint(config::Config& config) {
    auto& policy = *config.routes[0].policy;
    policy.status_endpoint = true;
    policy.scope = {{core::ScopePart::Kind::route, {}, false}, {core::ScopePart::Kind::header, "Authorization", true}};
}

std::string status_request(std::string_view key, std::string_view headers = {}, std::string_view query = "?route=pay") {
    std::string text = "GET /.well-known/idempotency/status";
    text.append(query).append(" HTTP/1.1\r\nHost: a\r\nIdempotency-Key: ").append(key).append("\r\n");
    return text.append(headers).append("\r\n");
}

std::string fetch_status(const ProxyUnderTest& proxy, std::string_view key, std::string_view headers = {}) {
    const auto response = proxy.send(status_request(key, headers));
    REQUIRE(status_code(response.head) == 200);
    CHECK(test::has_line(response.head, "Cache-Control: no-store"));
    return response.body;
}

ScriptedPeer::Script respond_with(std::string response) {
    return [response = std::move(response)](RawSocket& proxy) {
        proxy.read_message();
        proxy.send(response);
        proxy.close();
    };
}

}  // namespace

TEST_CASE("the status endpoint reports the state of a key only within its scope") {
    ScriptedPeer upstream({respond_with("HTTP/1.1 201 Created\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"),
                           respond_with("HTTP/1.1 2")});
    ProxyUnderTest proxy(upstream.port(), enable_status_endpoint);
    CHECK(fetch_status(proxy, "done") == "{\"status\":\"none\"}\n");
    CHECK(status_code(proxy.send(pay("done")).head) == 201);
    CHECK(fetch_status(proxy, "done") == "{\"status\":\"finished\"}\n");
    CHECK(fetch_status(proxy, "done", "Authorization: other-user\r\n") == "{\"status\":\"none\"}\n");
    CHECK(status_code(proxy.send(pay("broken")).head) == 502);
    CHECK(fetch_status(proxy, "broken") == "{\"status\":\"unknown\"}\n");
    upstream.finish();
}

TEST_CASE("a status request fails for a missing key, a route without the endpoint or an unavailable store") {
    ScriptedPeer upstream(std::vector<ScriptedPeer::Script>{});
    ProxyUnderTest proxy(upstream.port(), enable_status_endpoint);
    const std::string without_key = "GET /.well-known/idempotency/status?route=pay HTTP/1.1\r\nHost: a\r\n\r\n";
    CHECK(status_code(proxy.send(without_key).head) == 400);
    for (const auto* query : {"", "?route=", "?route=rest", "?route=nothing", "?other=pay"}) {
        CAPTURE(query);
        CHECK(status_code(proxy.send(status_request("k", {}, query)).head) == 404);
    }
    proxy.store().fail_always(
        {store::StoreError::Kind::unreachable, store::StoreError::Certainty::not_applied, "injected"});
    const auto response = proxy.send(status_request("k"));
    CHECK(status_code(response.head) == 503);
    CHECK(response.body.find("injected") == std::string::npos);
}

}  // namespace discovery_key_status_test
