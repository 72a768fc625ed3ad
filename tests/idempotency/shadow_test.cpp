// Shadow mode forwards every request and records the first response. The outcome that enforcement would have produced
// is only counted in a metric.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace shadow_test {

using namespace oncegate;
using test::Gate;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

void enable_shadow(config::Config& config) { config.routes[0].policy->mode = core::Mode::shadow; }

/// An upstream whose response body is the sequence number of the request.
struct NumberedUpstream {
    std::atomic<int> executions = 0;
    ScriptedPeer peer{[this](RawSocket& proxy) {
        const auto request = proxy.read_message();
        const auto number = std::to_string(++executions);
        proxy.send("HTTP/1.1 201 Created\r\nContent-Length: 1\r\nConnection: close\r\n\r\n" + number);
        proxy.close();
    }};
};

/// Returns a script that responds with the one-character `body`. If gates are passed, the script opens `arrived` after
/// reading the request and waits for `resume` before responding.
ScriptedPeer::Script respond_with(std::string body, Gate* arrived = nullptr, Gate* resume = nullptr) {
    return [body = std::move(body), arrived, resume](RawSocket& proxy) {
        proxy.read_message();
        if (arrived != nullptr) arrived->open();
        if (resume != nullptr) resume->wait();
        proxy.send("HTTP/1.1 201 Created\r\nContent-Length: 1\r\nConnection: close\r\n\r\n" + body);
        proxy.close();
    };
}

bool has_shadow_count(const ProxyUnderTest& proxy, std::string_view would_be, int count) {
    const auto line = std::string("oncegate_shadow_total{route=\"pay\",would_be=\"")
                          .append(would_be)
                          .append("\"} ")
                          .append(std::to_string(count));
    return proxy.metrics().find(line + "\n") != std::string::npos;
}

}  // namespace

TEST_CASE("shadow mode forwards a retry and counts the outcome that enforcement would produce") {
    NumberedUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), enable_shadow);
    CHECK(proxy.send(pay("k")).body == "1");
    const auto retry = proxy.send(pay("k"));
    CHECK(retry.body == "2");
    CHECK(retry.head.find("Idempotent-Replayed") == std::string::npos);
    CHECK(has_shadow_count(proxy, "replayed", 1));
    CHECK(proxy.send(pay("k", "{\"other\":1}")).body == "3");
    CHECK(has_shadow_count(proxy, "key_reused", 1));
    CHECK(proxy.store().records() == 1);
}

TEST_CASE("shadow mode forwards a request with a missing or invalid key, including its body") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        const auto request = proxy.read_message();
        proxy.send("HTTP/1.1 201 Created\r\nContent-Length: " + std::to_string(request.body.size()) +
                   "\r\nConnection: close\r\n\r\n" + request.body);
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port(), enable_shadow);
    CHECK(proxy.send("POST /pay HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nbody").body == "body");
    CHECK(has_shadow_count(proxy, "key_missing", 1));
    CHECK(proxy.send("POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: \"\r\nContent-Length: 4\r\n\r\nbody").body ==
          "body");
    CHECK(has_shadow_count(proxy, "key_invalid", 1));
    CHECK(proxy.store().records() == 0);
}

TEST_CASE("shadow mode streams the response and still records it") {
    Gate read;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_message();
        proxy.send("HTTP/1.1 201 Created\r\nContent-Length: 8\r\nConnection: close\r\n\r\nhalf");
        read.wait();
        proxy.send("half");
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port(), enable_shadow);
    auto client = proxy.connect();
    client.send(pay("k"));
    client.read_head();
    CHECK(client.read(4) == "half");
    read.open();
    CHECK(client.read(4) == "half");
    CHECK(proxy.store().records() == 1);
    upstream.finish();
}

TEST_CASE("shadow mode forwards a duplicate while the first request is in flight") {
    Gate arrived;
    Gate resume;
    ScriptedPeer upstream({respond_with("1", &arrived, &resume), respond_with("2")});
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        enable_shadow(config);
        config.routes[0].policy->in_flight.action = core::InFlightRule::Action::wait;
        config.routes[0].policy->in_flight.wait = std::chrono::seconds(30);
    });
    auto first = proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    CHECK(proxy.send(pay("k")).body == "2");
    CHECK(has_shadow_count(proxy, "in_flight", 1));
    resume.open();
    CHECK(first.read_message().body == "1");
    upstream.finish();
}

TEST_CASE("a store outage does not affect clients in shadow mode") {
    NumberedUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), enable_shadow);
    store::StoreError error;
    error.certainty = store::StoreError::Certainty::not_applied;
    proxy.store().fail_always(error);
    const auto response = proxy.send(pay("k"));
    CHECK(response.body == "1");
    CHECK(response.head.find("Idempotency-") == std::string::npos);
    CHECK(has_shadow_count(proxy, "store_unavailable", 1));
    proxy.store().recover();
}

TEST_CASE("a request forwarded during a store outage does not block its duplicates") {
    const bool shadow = GENERATE(true, false);
    Gate arrived;
    Gate resume;
    ScriptedPeer upstream({respond_with("1", &arrived, &resume), respond_with("2")});
    ProxyUnderTest proxy(upstream.port(), [shadow](config::Config& config) {
        if (shadow) enable_shadow(config);
        config.routes[0].policy->store_down = core::StoreDown::pass;
    });
    store::StoreError error;
    error.certainty = store::StoreError::Certainty::not_applied;
    proxy.store().fail_always(error);
    auto first = proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    CHECK(proxy.send(pay("k")).body == "2");
    resume.open();
    CHECK(first.read_message().body == "1");
    proxy.store().recover();
    upstream.finish();
}

TEST_CASE("shadow mode forwards a retry after an unknown outcome") {
    ScriptedPeer upstream({[](RawSocket& proxy) {
                               proxy.read_message();
                               proxy.close();
                           },
                           respond_with("2")});
    ProxyUnderTest proxy(upstream.port(), enable_shadow);
    CHECK(status_code(proxy.send(pay("k")).head) == 502);
    CHECK(proxy.send(pay("k")).body == "2");
    CHECK(has_shadow_count(proxy, "outcome_unknown", 1));
}

}  // namespace shadow_test
