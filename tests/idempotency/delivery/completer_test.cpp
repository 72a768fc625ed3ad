// The completer retries a request with an unknown outcome in the background if the client does not retry it.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace delivery_completer_test {

using namespace oncegate;
using std::chrono::seconds;
using test::Gate;
using test::has_line;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

void enable_completer(config::Config& config) {
    auto& policy = *config.routes[0].policy;
    policy.unknown_outcome = core::UnknownOutcomeRule::retry;
    policy.completer.emplace();
}

void reset_after_request(RawSocket& proxy) {
    proxy.read_message();
    proxy.reset();
}

/// Responds with 201. The body is "second" if the request is attempt 2.
void respond_with_attempt(RawSocket& proxy) {
    const auto message = proxy.read_message();
    const bool is_second_attempt = has_line(message.head, "Idempotency-Attempt: 2");
    if (message.body != "{\"amount\":1}") throw test::PeerFailure("unexpected request body");
    proxy.send(std::string("HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 6\r\n\r\n") +
               (is_second_attempt ? "second" : "other!"));
    proxy.wait_end();
}

constexpr const char* delivered = "oncegate_deliveries_total{result=\"delivered\",route=\"pay\"} 1";

}  // namespace

TEST_CASE("an abandoned request is resent in the background and a later client retry gets its response") {
    ScriptedPeer upstream({reset_after_request, respond_with_attempt});
    ProxyUnderTest proxy(upstream.port(), enable_completer);
    const auto request = pay("k", "{\"amount\":1}");
    CHECK(status_code(proxy.send(request).head) == 502);
    proxy.store().advance(seconds(60));
    proxy.wait_for_metric(delivered);
    const auto retry = proxy.send(request);
    CHECK(status_code(retry.head) == 201);
    CHECK(retry.body == "second");
    CHECK(has_line(retry.head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 2);
}

TEST_CASE("a request that a client retry has completed is not resent in the background") {
    ScriptedPeer upstream({reset_after_request, respond_with_attempt, [](RawSocket&) {}});
    ProxyUnderTest proxy(upstream.port(), enable_completer);
    const auto request = pay("k", "{\"amount\":1}");
    CHECK(status_code(proxy.send(request).head) == 502);
    CHECK(proxy.send(request).body == "second");
    const auto polls = proxy.store().call_count("dequeue_due");
    proxy.store().advance(std::chrono::hours(1));
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.store().call_count("dequeue_due") < polls + 3 && std::chrono::steady_clock::now() < deadline)
        std::this_thread::yield();
    CHECK(has_line(proxy.send(request).head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 2);
}

TEST_CASE("background retries respect their attempt limit even when a client retry delays one of them") {
    Gate resume;
    std::atomic<int> attempts = 0;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        const auto head = proxy.read_message().head;
        if (head.find("X-Retry") != std::string::npos) {
            resume.wait();
        } else {
            ++attempts;
        }
        proxy.reset();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        enable_completer(config);
        config.routes[0].policy->completer->attempts = 2;
    });
    auto request = pay("k");
    CHECK(status_code(proxy.send(request).head) == 502);
    proxy.store().advance(seconds(60));
    proxy.wait_for_metric("oncegate_deliveries_total{result=\"rescheduled\",route=\"pay\"} 1");

    request.insert(request.find("\r\n") + 2, "X-Retry: 1\r\n");
    auto client = proxy.connect();
    client.send(request);
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    while (upstream.connections() < 3 && std::chrono::steady_clock::now() < deadline) std::this_thread::yield();
    const auto reschedules = proxy.store().call_count("reschedule");
    proxy.store().advance(seconds(10));
    while (proxy.store().call_count("reschedule") == reschedules && std::chrono::steady_clock::now() < deadline)
        std::this_thread::yield();
    resume.open();
    CHECK(status_code(client.read_message().head) == 502);

    proxy.store().advance(seconds(60));
    proxy.wait_for_metric("oncegate_deliveries_total{result=\"undelivered\",route=\"pay\"} 1");
    CHECK(attempts == 3);  // The original request and two completer attempts.
}

TEST_CASE("the proxy does not poll the queue if no route stores requests") {
    ScriptedPeer upstream(reset_after_request);
    ProxyUnderTest proxy(upstream.port());
    CHECK(status_code(proxy.send(pay("k")).head) == 502);
    CHECK(proxy.store().call_count("dequeue_due") == 0);
}

TEST_CASE("a large response to a background retry is recorded in full") {
    const std::string large(1'000'000, 'x');
    ScriptedPeer upstream({reset_after_request, [&](RawSocket& proxy) {
                               proxy.read_message();
                               proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + large);
                               proxy.wait_end();
                           }});
    ProxyUnderTest proxy(upstream.port(), enable_completer);
    CHECK(status_code(proxy.send(pay("k")).head) == 502);
    proxy.store().advance(seconds(60));
    proxy.wait_for_metric(delivered);
    CHECK(proxy.send(pay("k")).body == large);
}

}  // namespace delivery_completer_test
