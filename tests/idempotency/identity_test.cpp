// Tests which record a request uses, when the scope includes the caller.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace identity_test {

using namespace oncegate;
using test::ProxyUnderTest;
using test::status_code;
using Kind = core::ScopePart::Kind;

namespace {

/// Responds with the number of requests that it has received.
struct NumberingUpstream {
    std::atomic<int> executions = 0;
    test::ScriptedPeer peer{[this](test::RawSocket& proxy) {
        for (;;) {
            try {
                proxy.read_message();
            } catch (const test::PeerFailure&) {
                return;  // The proxy closed the connection.
            }
            proxy.send("HTTP/1.1 201 Created\r\nContent-Length: 1\r\n\r\n" + std::to_string(++executions));
        }
    }};
};

ProxyUnderTest::Adjust with_scope(const core::ScopePart& part) {
    return [part](config::Config& config) { config.routes[0].policy->scope.push_back(part); };
}

std::string with_header(std::string request, const std::string& line) {
    return request.insert(request.find("\r\n"), "\r\n" + line);
}

}  // namespace

TEST_CASE("the record of one caller does not block another caller's use of a random key that is also in the body") {
    NumberingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), with_scope({Kind::caller, ""}));
    const std::string key = "8e03978e-40d5-43e8-bc93-6894a57f9324";
    const auto send = [&](const std::string& token, const std::string& body) {
        return proxy.send(with_header(test::pay(key, body), "Authorization: Bearer " + token));
    };
    const auto order = "{\"order\":\"" + key + "\"}";
    // Without the key in its body, the first request uses the record that all callers share.
    CHECK(send("8f14e45fceea167a", "{}").body == "1");
    CHECK(send("c9f0f895fb98ab91", order).body == "2");
    CHECK(send("c9f0f895fb98ab91", order).body == "2");
    CHECK(status_code(send("8f14e45fceea167a", order).head) == 422);
}

TEST_CASE("a request without a required part of the scope is rejected and not forwarded") {
    NumberingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), with_scope({Kind::header, "X-Tenant"}));
    const auto response = proxy.send(test::pay("k"));
    CHECK(status_code(response.head) == 400);
    CHECK(response.body.find("#principal-missing") != std::string::npos);
    CHECK(proxy.send(with_header(test::pay("k"), "X-Tenant: acme")).body == "1");
}

}  // namespace identity_test
