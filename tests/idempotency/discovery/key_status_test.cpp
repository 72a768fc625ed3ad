// `status_endpoint`: the owner of a key learns what became of it, and nobody else does; nothing is sent or changed.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace discovery_key_status_test {

using namespace oncegate;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_of;

namespace {

void offers_status(config::Config& config) {
    auto& policy = *config.routes[0].policy;
    policy.status_endpoint = true;
    policy.scope = {{core::ScopePart::Kind::route, {}, false}, {core::ScopePart::Kind::header, "Authorization", true}};
}

std::string question(std::string_view key, std::string_view more = {}, std::string_view query = "?route=pay") {
    std::string text = "GET /.well-known/idempotency/status";
    text.append(query).append(" HTTP/1.1\r\nHost: a\r\nIdempotency-Key: ").append(key).append("\r\n");
    return text.append(more).append("\r\n");
}

std::string word(const ProxyUnderTest& proxy, std::string_view key, std::string_view more = {}) {
    const auto answer = proxy.ask(question(key, more));
    REQUIRE(status_of(answer.head) == 200);
    CHECK(test::has_line(answer.head, "Cache-Control: no-store"));
    return answer.body;
}

ScriptedPeer::Script answers(std::string answer) {
    return [answer = std::move(answer)](RawSocket& proxy) {
        proxy.read_message();
        proxy.send(answer);
        proxy.close();
    };
}

}  // namespace

TEST_CASE("the owner of a key is told what became of it") {
    ScriptedPeer upstream(
        {answers("HTTP/1.1 201 Created\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"), answers("HTTP/1.1 2")});
    ProxyUnderTest proxy(upstream.port(), offers_status);
    CHECK(word(proxy, "done") == "{\"status\":\"none\"}\n");
    CHECK(status_of(proxy.ask(pay("done")).head) == 201);
    CHECK(word(proxy, "done") == "{\"status\":\"finished\"}\n");
    CHECK(word(proxy, "done", "Authorization: somebody else\r\n") == "{\"status\":\"none\"}\n");
    CHECK(status_of(proxy.ask(pay("broken")).head) == 502);
    CHECK(word(proxy, "broken") == "{\"status\":\"unknown\"}\n");
    upstream.finish();
}

TEST_CASE("a question without a key, or about a route that answers none, is refused") {
    ScriptedPeer upstream(std::vector<ScriptedPeer::Script>{});
    ProxyUnderTest proxy(upstream.port(), offers_status);
    const std::string bare = "GET /.well-known/idempotency/status?route=pay HTTP/1.1\r\nHost: a\r\n\r\n";
    CHECK(status_of(proxy.ask(bare).head) == 400);
    for (const auto* query : {"", "?route=", "?route=rest", "?route=nothing", "?other=pay"}) {
        CAPTURE(query);
        CHECK(status_of(proxy.ask(question("k", {}, query)).head) == 404);
    }
    proxy.store().fail_always(
        {store::StoreError::Kind::unreachable, store::StoreError::Certainty::not_applied, "away"});
    const auto answer = proxy.ask(question("k"));
    CHECK(status_of(answer.head) == 503);
    CHECK(answer.body.find("away") == std::string::npos);
}

}  // namespace discovery_key_status_test
