// External authorization fails closed. If the service fails, the request is not forwarded and its key is not claimed.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace filters_forward_auth_test {

using namespace oncegate;
using test::has_line;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

ScriptedPeer::Script respond_with(std::string bytes) {
    return [bytes = std::move(bytes)](RawSocket& proxy) {
        proxy.read_message();
        proxy.send(bytes);
        proxy.close();
    };
}

const std::string allow_response = "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
const std::string ok_response = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok";

/// Configures every route to use the authorization service on `port`.
ProxyUnderTest::Adjust with_authorization(std::uint16_t port) {
    return [port](config::Config& config) {
        config::Upstream service;
        service.name = "authorize";
        base::Endpoint server;
        server.host = server.authority = "127.0.0.1";
        server.port = port;
        service.servers.push_back(server);
        service.timeouts.connect = config::Authorize::timeout;
        config.upstreams.push_back(service);
        config::Authorize authorize;
        authorize.upstream = config.upstreams.size() - 1;
        authorize.target = "/check";
        for (auto& route : config.routes) route.authorize = authorize;
    };
}

}  // namespace

TEST_CASE("an invalid response from the authorization service rejects the request with 502") {
    const std::pair<const char*, std::string> cases[] = {
        {"no response", ""},
        {"truncated head", "HTTP/1.1 200 OK\r\nContent-"},
        {"not HTTP", "220 mail.example.com ESMTP\r\n\r\n"},
        {"truncated body", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhal"},
        {"invalid chunk size", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n"},
        {"conflicting lengths", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab"},
        {"protocol switch", "HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\nConnection: upgrade\r\n\r\n"},
    };
    for (const auto& [description, bytes] : cases) {
        CAPTURE(description);
        // A service that is stopping also closes connections without a response, so that request is repeated twice.
        std::vector<ScriptedPeer::Script> scripts(bytes.empty() ? 3 : 1, respond_with(bytes));
        scripts.push_back(respond_with(allow_response));
        ScriptedPeer service(std::move(scripts));
        ScriptedPeer upstream(respond_with(ok_response));
        ProxyUnderTest proxy(upstream.port(), with_authorization(service.port()));
        const auto rejected = proxy.send(test::pay("k"));
        CHECK(status_code(rejected.head) == 502);
        CHECK(rejected.body.find("#upstream-unreachable") != std::string::npos);
        CHECK(rejected.body.find("The request was not forwarded") != std::string::npos);
        CHECK(upstream.connections() == 0);
        // The key was not claimed, so the retry is forwarded.
        const auto response = proxy.send(test::pay("k"));
        CHECK(status_code(response.head) == 200);
        CHECK_FALSE(has_line(response.head, "Idempotent-Replayed: true"));
    }
}

TEST_CASE("an authorization request is retried if the service closes a pooled connection") {
    ScriptedPeer service({[](RawSocket& proxy) {
                              proxy.read_message();
                              proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
                              proxy.read_message();  // The second request gets no response.
                              proxy.close();
                          },
                          respond_with(allow_response)});
    ScriptedPeer upstream(respond_with(ok_response));
    ProxyUnderTest proxy(upstream.port(), with_authorization(service.port()));
    CHECK(status_code(proxy.send(test::pay("a")).head) == 200);
    CHECK(status_code(proxy.send(test::pay("b")).head) == 200);
}

TEST_CASE("an authorization denial is relayed with the correct framing for GET and HEAD") {
    const std::string deny_response =
        "HTTP/1.1 403 Forbidden\r\nX-Reason: denied\r\nConnection: close, X-Hop\r\nX-Hop: 1\r\n"
        "Transfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n";
    ScriptedPeer service(respond_with(deny_response));
    ScriptedPeer upstream(respond_with(ok_response));
    ProxyUnderTest proxy(upstream.port(), with_authorization(service.port()));

    const auto response = proxy.send("GET /x HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(status_code(response.head) == 403);
    CHECK(response.body == "no");
    CHECK(has_line(response.head, "Content-Length: 2"));
    CHECK(has_line(response.head, "X-Reason: denied"));
    CHECK(response.head.find("X-Hop") == std::string::npos);

    // The response to HEAD has a Content-Length but no body, and the connection remains usable.
    auto client = proxy.connect();
    client.send("HEAD /x HTTP/1.1\r\nHost: a\r\n\r\n");
    const auto head = client.read_head();
    CHECK(status_code(head) == 403);
    CHECK(has_line(head, "Content-Length: 2"));
    client.send("GET /x HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(status_code(client.read_message().head) == 403);
    CHECK(upstream.connections() == 0);
}

}  // namespace filters_forward_auth_test
