// Header handling during forwarding: Host rewriting, header edits, and client identity behind trusted proxies.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace forwarding_test {

using namespace oncegate;
using test::has_line;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

/// An upstream that records each request head and responds with 200.
class RecordingUpstream {
 public:
    std::uint16_t port() const { return upstream_.port(); }
    const std::vector<std::string>& heads() {
        upstream_.finish();
        return heads_;
    }

 private:
    std::vector<std::string> heads_;
    ScriptedPeer upstream_{[this](RawSocket& proxy) {
        heads_.push_back(proxy.read_message().head);
        proxy.send(
            "HTTP/1.1 200 OK\r\nServer: secret/1\r\nX-Own: 1\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok");
        proxy.close();
    }};
};

std::string get(std::string_view fields = {}) {
    return std::string("GET /x HTTP/1.1\r\nHost: public.test\r\n").append(fields).append("\r\n");
}

config::HostRule host_rule(config::HostRule::Kind kind, std::string name = {}) { return {kind, std::move(name)}; }

base::Cidr cidr(std::string_view text) { return *base::Cidr::parse(text); }

}  // namespace

TEST_CASE("the forwarded Host header follows the route's host setting", "[R118]") {
    using Kind = config::HostRule::Kind;
    const std::pair<config::HostRule, std::string> cases[] = {
        {host_rule(Kind::preserve), "Host: public.test"},
        {host_rule(Kind::upstream), "Host: 127.0.0.1"},
        {host_rule(Kind::name, "inner.test:81"), "Host: inner.test:81"},
    };
    for (const auto& [rule, line] : cases) {
        RecordingUpstream upstream;
        ProxyUnderTest proxy(upstream.port(), [&host = rule](config::Config& config) {
            for (auto& route : config.routes) route.host = host;
        });
        CHECK(status_code(proxy.send(get()).head) == 200);
        CHECK(status_code(proxy.send(test::pay("k")).head) == 200);
        const auto& heads = upstream.heads();
        REQUIRE(heads.size() == 2);
        CHECK(has_line(heads[0], line));
        CHECK(has_line(heads[0], "X-Forwarded-Host: public.test"));
        CHECK(heads[0].find("\r\nHost: ") == heads[0].rfind("\r\nHost: "));
        if (rule.kind != Kind::preserve) CHECK(has_line(heads[1], line));
    }
}

TEST_CASE("request header edits apply to pass-through and keyed requests", "[R126]") {
    RecordingUpstream upstream;
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        for (auto& route : config.routes) {
            route.request_headers.set = {{"X-Env", "prod"}, {"X-Forwarded-Proto", "gopher"}};
            route.request_headers.remove = {"Cookie"};
        }
    });
    proxy.send(get("Cookie: a\r\nX-ENV: theirs\r\nX-Env: twice\r\nX-Other: stays\r\n"));
    proxy.send(test::pay("k"));
    const auto& heads = upstream.heads();
    REQUIRE(heads.size() == 2);
    CHECK(has_line(heads[0], "X-Env: prod"));
    CHECK(heads[0].find("theirs") == std::string::npos);
    CHECK(heads[0].find("twice") == std::string::npos);
    CHECK(heads[0].find("Cookie") == std::string::npos);
    CHECK(has_line(heads[0], "X-Other: stays"));
    CHECK(has_line(heads[0], "X-Forwarded-Proto: gopher"));
    CHECK(has_line(heads[1], "X-Env: prod"));
}

TEST_CASE("the fingerprint is computed before request headers are edited", "[R41]") {
    RecordingUpstream upstream;
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        auto& route = config.routes[0];
        route.request_headers.set = {{"Content-Type", "text/plain"}};
    });
    CHECK(status_code(proxy.send(test::pay("k")).head) == 200);
    const auto replay = proxy.send(test::pay("k"));
    CHECK(status_code(replay.head) == 200);
    CHECK(has_line(replay.head, "Idempotent-Replayed: true"));
    auto other_type = test::pay("k");
    other_type.replace(other_type.find("json"), 4, "cbor");
    CHECK(status_code(proxy.send(other_type).head) == 422);
    const auto& heads = upstream.heads();
    REQUIRE(heads.size() == 1);
    CHECK(has_line(heads[0], "Content-Type: text/plain"));
}

TEST_CASE("response header edits apply to first responses and to replays", "[R74]") {
    RecordingUpstream upstream;
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        for (auto& route : config.routes) {
            route.response_headers.set = {{"Strict-Transport-Security", "max-age=1"}};
            route.response_headers.remove = {"server"};
        }
    });
    const auto first = proxy.send(test::pay("k")).head;
    const auto replay = proxy.send(test::pay("k")).head;
    const auto passthrough = proxy.send(get()).head;
    CHECK(has_line(replay, "Idempotent-Replayed: true"));
    for (const auto& head : {first, replay, passthrough}) {
        CHECK(has_line(head, "Strict-Transport-Security: max-age=1"));
        CHECK(head.find("Server:") == std::string::npos);
        CHECK(has_line(head, "X-Own: 1"));
    }
}

TEST_CASE("response header edits do not apply to errors generated by the proxy", "[R95]") {
    test::RefusingPort closed_port;
    ProxyUnderTest proxy(closed_port.port(), [](config::Config& config) {
        for (auto& route : config.routes) route.response_headers.remove = {"Cache-Control"};
    });
    for (const auto& request : {get(), test::pay("k")}) {
        const auto rejected = proxy.send(request).head;
        CHECK(status_code(rejected) == 502);
        CHECK(has_line(rejected, "Cache-Control: no-store"));
    }
}

TEST_CASE("response header edits apply to a large response that is stored in chunks", "[R74]") {
    const std::string body(400U << 10, 'b');
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_message();
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: " + std::to_string(body.size()) + "\r\n\r\n" + body);
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        config.routes[0].response_headers.set = {{"X-Edited", "1"}};
    });
    for (int i = 0; i < 2; ++i) {
        const auto response = proxy.send(test::pay("k"));
        CHECK(has_line(response.head, "X-Edited: 1"));
        CHECK(response.body == body);
    }
}

TEST_CASE("X-Forwarded-For sets the client address only if the peer is trusted", "[R38]") {
    const auto scope_by_client_ip = [](config::Config& config) {
        config.routes[0].policy->scope = {{core::ScopePart::Kind::client_ip, {}, false}};
    };
    const auto request_from = [](std::string_view client) {
        auto request = test::pay("k");
        const std::string field = std::string("X-Forwarded-For: ").append(client).append("\r\n");
        return request.insert(request.find("Host:"), field);
    };
    SECTION("trusted") {
        RecordingUpstream upstream;
        ProxyUnderTest proxy(upstream.port(), [&](config::Config& config) {
            scope_by_client_ip(config);
            config.server.trusted_proxies = {cidr("127.0.0.0/8")};
        });
        CHECK(proxy.send(request_from("192.0.2.1")).head.find("Replayed") == std::string::npos);
        CHECK(proxy.send(request_from("192.0.2.2")).head.find("Replayed") == std::string::npos);
        CHECK(has_line(proxy.send(request_from("192.0.2.1")).head, "Idempotent-Replayed: true"));
    }
    SECTION("not trusted") {
        RecordingUpstream upstream;
        ProxyUnderTest proxy(upstream.port(), scope_by_client_ip);
        CHECK(proxy.send(request_from("192.0.2.1")).head.find("Replayed") == std::string::npos);
        CHECK(has_line(proxy.send(request_from("192.0.2.2")).head, "Idempotent-Replayed: true"));
    }
}

TEST_CASE("a client_cert scope rejects a client without a certificate", "[R37]") {
    test::RefusingPort closed_port;
    ProxyUnderTest proxy(closed_port.port(), [](config::Config& config) {
        config.routes[0].policy->scope = {{core::ScopePart::Kind::client_cert, {}, false}};
    });
    const auto rejected = proxy.send(test::pay("k"));
    CHECK(status_code(rejected.head) == 400);
    CHECK(rejected.body.find("#principal-missing") != std::string::npos);
}

TEST_CASE("problem type URLs use the host and scheme that the client requested", "[R95]") {
    test::RefusingPort closed_port;
    ProxyUnderTest proxy(closed_port.port());
    CHECK(proxy.send(get("")).body.find("\"http://public.test/.well-known/idempotency#") != std::string::npos);
    const auto forwarded = proxy.send(get("X-Forwarded-Proto: https\r\nX-Forwarded-Host: outer.test\r\n"));
    CHECK(forwarded.body.find("\"https://outer.test/.well-known/idempotency#") != std::string::npos);
}

}  // namespace forwarding_test
