// `mode: observe` forwards every request without the store, and counts the outcome that enforcement would produce.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace observe_mode_test {

using namespace oncegate;
using test::Gate;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;

namespace {

void only_observe(config::Config& config) { config.routes[0].policy->mode = core::Mode::observe; }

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

bool has_count(const ProxyUnderTest& proxy, std::string_view would_be, int count) {
    const auto line = std::string("oncegate_would_be_total{route=\"pay\",would_be=\"")
                          .append(would_be)
                          .append("\"} ")
                          .append(std::to_string(count));
    return proxy.metrics().find(line + "\n") != std::string::npos;
}

}  // namespace

TEST_CASE("observe mode forwards a retry and counts the outcome that enforcement would produce") {
    NumberedUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), only_observe);
    auto client = proxy.connect();
    const auto send = [&](const std::string& request) {
        client.send(request);
        return client.read_message().body;
    };
    CHECK(send(pay("k")) == "1");
    CHECK(send(pay("k")) == "2");
    CHECK(has_count(proxy, "replayed", 1));
    CHECK(send(pay("k", "{\"other\":1}")) == "3");
    CHECK(has_count(proxy, "key_reused", 1));
    auto authorized = pay("k");
    CHECK(send(authorized.insert(authorized.find("Host:"), "Authorization: Bearer a\r\n")) == "4");
    CHECK(has_count(proxy, "credentials_mismatch", 1));
    CHECK(proxy.store().batches() == 0);
}

TEST_CASE("observe mode forwards a request with a missing or invalid key, including its body") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        const auto request = proxy.read_message();
        proxy.send("HTTP/1.1 201 Created\r\nContent-Length: " + std::to_string(request.body.size()) +
                   "\r\nConnection: close\r\n\r\n" + request.body);
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port(), only_observe);
    CHECK(proxy.send("POST /pay HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nbody").body == "body");
    CHECK(has_count(proxy, "key_missing", 1));
    CHECK(proxy.send("POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: \"\r\nContent-Length: 4\r\n\r\nbody").body ==
          "body");
    CHECK(has_count(proxy, "key_invalid", 1));
}

TEST_CASE("observe mode forwards a duplicate while the first request is in flight") {
    Gate arrived;
    Gate resume;
    ScriptedPeer upstream({respond_with("1", &arrived, &resume), respond_with("2")});
    const bool waits = GENERATE(false, true);
    ProxyUnderTest proxy(upstream.port(), [&](config::Config& config) {
        only_observe(config);
        if (waits) config.routes[0].policy->in_flight = {core::InFlightRule::Action::wait, std::chrono::seconds(30)};
    });
    auto first = proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    CHECK(proxy.send(pay("k")).body == "2");
    CHECK(has_count(proxy, waits ? "replayed" : "in_flight", 1));
    resume.open();
    CHECK(first.read_message().body == "1");
    upstream.finish();
}

TEST_CASE("observe mode forgets a key after a status that frees it") {
    NumberedUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), [](config::Config& config) {
        only_observe(config);
        config.routes[0].policy->record.free_statuses = {201};
    });
    // On one connection, a request has ended before the next one is read.
    auto client = proxy.connect();
    for (const auto* expected : {"1", "2"}) {
        client.send(pay("k"));
        CHECK(client.read_message().body == expected);
    }
    CHECK_FALSE(has_count(proxy, "replayed", 1));
    CHECK_FALSE(has_count(proxy, "in_flight", 1));
}

}  // namespace observe_mode_test
