// Tests who may receive a recorded redirect. The system tests cover clients that follow redirects.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace redirect_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::status_code;

namespace {

std::string post(const std::string& path, const std::string& token) {
    return "POST " + path + " HTTP/1.1\r\nHost: api.test\r\nAuthorization: Bearer " + token +
           "\r\nIdempotency-Key: 8e03978e-40d5-43e8-bc93-6894a57f9324\r\nContent-Length: 2\r\n\r\n{}";
}

}  // namespace

TEST_CASE("another caller does not receive a redirect after the record of its target has expired") {
    test::ScriptedPeer upstream([](test::RawSocket& proxy) {
        const bool is_target = proxy.read_message().head.starts_with("POST /pay?b ");
        const std::string start = is_target ? "201 Created" : "307 Temporary Redirect\r\nLocation: /pay?b";
        proxy.send("HTTP/1.1 " + start + "\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
    });
    test::ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        auto& policy = *config.routes[0].policy;
        policy.ttl = 1h;
        policy.lease = 10min;  // The lease must not extend the TTL of a redirect.
        policy.after_ttl = core::AfterTtl::reject;
        policy.tombstone = 1h;
    });
    REQUIRE(status_code(proxy.send(post("/pay", "owner")).head) == 307);
    REQUIRE(status_code(proxy.send(post("/pay?b", "owner")).head) == 201);
    CHECK(status_code(proxy.send(post("/pay", "other")).head) == 409);

    proxy.store().advance(61min);
    CHECK(status_code(proxy.send(post("/pay", "other")).head) == 412);
    CHECK(status_code(proxy.send(post("/pay", "owner")).head) == 412);
    CHECK(status_code(proxy.send(post("/pay?b", "owner")).head) == 412);
}

}  // namespace redirect_test
