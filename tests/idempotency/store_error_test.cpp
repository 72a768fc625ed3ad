// Injects a store failure at each step of a keyed request, before or after the store applies the operation. With
// `unknown_outcome: hold`, the request must be executed at most once and the client must always get a response.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace store_error_test {

using namespace oncegate;
using test::has_line;
using test::MemoryDatabase;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;
using When = MemoryDatabase::When;

namespace {

/// An upstream that counts requests and responds to each with `status_line`.
struct CountingUpstream {
    std::atomic<int> executions = 0;
    std::string status_line = "HTTP/1.1 201 Created";
    ScriptedPeer peer{[this](RawSocket& proxy) {
        for (;;) {
            try {
                proxy.read_message();
            } catch (const test::PeerFailure&) {
                return;  // The proxy closed the connection.
            }
            ++executions;
            proxy.send(status_line + "\r\nContent-Length: 4\r\n\r\npaid");
        }
    }};
};

store::StoreError make_store_error(When when) {
    store::StoreError error;
    error.kind = store::StoreError::Kind::unreachable;
    error.certainty = when == When::before_applying ? store::StoreError::Certainty::not_applied
                                                    : store::StoreError::Certainty::uncertain;
    error.detail = "injected failure";
    return error;
}

/// Repeats the request for up to 20 seconds while it is rejected as in flight. Returns the last response.
RawSocket::Message retry_while_in_flight(ProxyUnderTest& proxy, std::string_view request) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    for (;;) {
        auto response = proxy.send(request);
        if (response.body.find("#in-flight") == std::string::npos) return response;
        if (std::chrono::steady_clock::now() > deadline) return response;
    }
}

}  // namespace

TEST_CASE("a store error while claiming a key returns 503 without forwarding and releases the key") {
    const auto when = GENERATE(When::before_applying, When::after_applying);
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port());
    proxy.store().fail_next(make_store_error(when), when, "claim");

    const auto rejected = proxy.send(pay("k"));
    CHECK(status_code(rejected.head) == 503);
    CHECK(has_line(rejected.head, "Retry-After: 1"));
    CHECK(rejected.body.find("#store-unavailable") != std::string::npos);
    CHECK(upstream.executions == 0);

    // If the store applied the claim despite the error, the proxy releases it in the background.
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    while (proxy.store().records() > 0 && std::chrono::steady_clock::now() < deadline) std::this_thread::yield();
    CHECK(proxy.store().records() == 0);
    CHECK(status_code(proxy.send(pay("k")).head) == 201);
    CHECK(upstream.executions == 1);
}

TEST_CASE("a store error while claiming a key releases it if unknown_outcome is 'hold', 'retry' or 'fail'") {
    const auto rule =
        GENERATE(core::UnknownOutcomeRule::hold, core::UnknownOutcomeRule::retry, core::UnknownOutcomeRule::fail);
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(),
                         [&](config::Config& config) { config.routes[0].policy->unknown_outcome = rule; });
    proxy.store().fail_next(make_store_error(When::after_applying), When::after_applying, "claim");
    CHECK(status_code(proxy.send(pay("k")).head) == 503);
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    while (proxy.store().records() > 0 && std::chrono::steady_clock::now() < deadline) std::this_thread::yield();
    const auto retry = proxy.send(pay("k", "{\"another\":1}"));  // A released key accepts a different body.
    CHECK(status_code(retry.head) == 201);
    CHECK(upstream.executions == 1);
}

TEST_CASE("a response that the store fails to record is marked as unrecorded and recorded later") {
    const auto when = GENERATE(When::before_applying, When::after_applying);
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port());
    proxy.store().fail_next(make_store_error(when), when, "complete");

    const auto first = proxy.send(pay("k"));
    CHECK(status_code(first.head) == 201);
    CHECK(has_line(first.head, "Idempotency-Recorded: false"));
    CHECK(first.body == "paid");

    const auto second = retry_while_in_flight(proxy, pay("k"));
    CHECK(status_code(second.head) == 201);
    CHECK(has_line(second.head, "Idempotent-Replayed: true"));
    CHECK_FALSE(has_line(second.head, "Idempotency-Recorded: false"));
    CHECK(second.body == "paid");
    CHECK(upstream.executions == 1);
    CHECK(proxy.metrics().find("oncegate_unrecorded_total{route=\"pay\"} 1") != std::string::npos);
}

TEST_CASE("releasing a key is retried in the background after a store error") {
    const auto when = GENERATE(When::before_applying, When::after_applying);
    CountingUpstream upstream;
    upstream.status_line = "HTTP/1.1 429 Too Many Requests";
    ProxyUnderTest proxy(upstream.peer.port());
    proxy.store().fail_next(make_store_error(when), when, "release");

    CHECK(status_code(proxy.send(pay("k")).head) == 429);
    const auto retry = retry_while_in_flight(proxy, pay("k"));
    CHECK(status_code(retry.head) == 429);
    CHECK(upstream.executions == 2);  // The key was released, so the retry was forwarded.
}

TEST_CASE("a failure to record an unknown outcome does not cause a second execution") {
    const auto when = GENERATE(When::before_applying, When::after_applying);
    std::atomic<int> executions = 0;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_message();
        ++executions;
        proxy.reset();
    });
    ProxyUnderTest proxy(upstream.port());
    proxy.store().fail_next(make_store_error(when), when, "mark_unknown");

    const auto first = proxy.send(pay("k"));
    CHECK(status_code(first.head) == 502);
    CHECK(first.body.find("#upstream-failed") != std::string::npos);
    const auto second = retry_while_in_flight(proxy, pay("k"));
    CHECK(status_code(second.head) == 409);
    CHECK(second.body.find("#outcome-unknown") != std::string::npos);
    CHECK(executions == 1);
}

TEST_CASE("with unknown_outcome 'fail', an error that cannot be stored is marked as unrecorded and stored later") {
    const auto when = GENERATE(When::before_applying, When::after_applying);
    ScriptedPeer upstream([](RawSocket& proxy) { proxy.read_message(); });  // Closes without responding.
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        config.routes[0].policy->unknown_outcome = core::UnknownOutcomeRule::fail;
    });
    proxy.store().fail_next(make_store_error(when), when, "complete");

    const auto first = proxy.send(pay("k"));
    CHECK(status_code(first.head) == 502);
    CHECK(has_line(first.head, "Idempotency-Recorded: false"));

    const auto second = retry_while_in_flight(proxy, pay("k"));
    CHECK(status_code(second.head) == 502);
    CHECK(has_line(second.head, "Idempotent-Replayed: true"));
    CHECK_FALSE(has_line(second.head, "Idempotency-Recorded: false"));
    CHECK(second.body == first.body);
}

TEST_CASE("a large response is sent in full despite a store failure and is recorded later") {
    const auto operation = GENERATE(as<std::string>{}, "put_chunk", "complete");
    std::string body;
    for (int i = 0; body.size() < 1'000'000; ++i) body.append(std::to_string(i));
    body.resize(1'000'000);
    std::atomic<int> executions = 0;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_message();
        ++executions;
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + body);
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    proxy.store().fail_next(make_store_error(When::before_applying), When::before_applying, operation, 2);
    CHECK(proxy.send(pay("k")).body == body);
    const auto second = retry_while_in_flight(proxy, pay("k"));
    CHECK(has_line(second.head, "Idempotent-Replayed: true"));
    CHECK(second.body == body);
    CHECK(executions == 1);
    CHECK(proxy.metrics().find("oncegate_unrecorded_total{route=\"pay\"} 1") != std::string::npos);
}

TEST_CASE("a redirect to another path is not sent to the client before it is recorded") {
    const auto when = GENERATE(When::before_applying, When::after_applying);
    CountingUpstream upstream;
    upstream.status_line = "HTTP/1.1 307 Temporary Redirect\r\nLocation: /receipts";
    ProxyUnderTest proxy(upstream.peer.port());
    proxy.store().fail_next(make_store_error(when), when, "complete");

    CHECK(status_code(proxy.send(pay("k")).head) == 503);
    const auto retry = retry_while_in_flight(proxy, pay("k"));
    CHECK(status_code(retry.head) == 307);
    CHECK(has_line(retry.head, "Location: /receipts"));
    CHECK(upstream.executions == 1);
}

}  // namespace store_error_test
