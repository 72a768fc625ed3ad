// With `unknown_outcome: ask`, an outcome probe checks whether the upstream executed a failed attempt. The probe result
// completes the record, releases the key, or leaves the outcome unknown. No failure may cause a duplicate execution.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"
#include "support/store/stores.hpp"

namespace probe_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::Gate;
using test::has_line;
using test::MemoryDatabase;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

void enable_probe(config::Config& config) {
    auto& policy = *config.routes[0].policy;
    policy.unknown_outcome = core::UnknownOutcomeRule::ask;
    policy.ask.get = "/payments/by-key/{key}";
    policy.ask.not_done = {404};
    policy.ask.not_done_after = {};
}

void enable_probe_after_a_minute(config::Config& config) {
    enable_probe(config);
    config.routes[0].policy->ask.not_done_after = 60s;
}

void close_after_request(RawSocket& proxy) {
    proxy.read_message();
    proxy.close();
}

/// Returns a script that expects a probe for the key "k 1", sends `response` and closes the connection.
ScriptedPeer::Script respond_to_probe(std::string response) {
    return [response = std::move(response)](RawSocket& proxy) {
        proxy.expect("GET /payments/by-key/k%201 HTTP/1.1\r\n");
        proxy.read_head();
        proxy.send(response);
        proxy.close();
    };
}

void respond_to_first_attempt(RawSocket& proxy) {
    const auto head = proxy.read_message().head;
    if (head.find("Idempotency-Attempt") != std::string::npos) throw test::PeerFailure("expected a first attempt");
    proxy.send("HTTP/1.1 201 Created\r\nContent-Length: 4\r\nConnection: close\r\n\r\npaid");
    proxy.close();
}

const std::string done = "HTTP/1.1 200 OK\r\nX-Payment: 17\r\nContent-Length: 5\r\nConnection: close\r\n\r\nfound";
const std::string not_done = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

}  // namespace

TEST_CASE("ask.not_done_after counts from the end of the attempt, and probes do not restart it") {
    Gate arrived;
    Gate resume;
    const auto fail_late = [&](RawSocket& proxy) {
        proxy.read_message();
        arrived.open();
        resume.wait();
        proxy.close();
    };
    ScriptedPeer upstream(
        {fail_late, respond_to_probe(not_done), respond_to_probe(not_done), respond_to_first_attempt});
    ProxyUnderTest proxy(upstream.port(), enable_probe_after_a_minute);
    auto first = proxy.connect();
    first.send(pay("k 1"));
    arrived.wait();
    proxy.store().advance(20s);
    resume.open();
    CHECK(status_code(first.read_message().head) == 502);

    proxy.store().advance(59s);
    REQUIRE(status_code(proxy.send(pay("k 1")).head) == 409);
    proxy.store().advance(1s);
    CHECK(proxy.send(pay("k 1")).body == "paid");
    upstream.finish();
}

TEST_CASE("an outcome probe does not use the age of a record that was replaced after it was read") {
    ScriptedPeer upstream({close_after_request, respond_to_probe(not_done), respond_to_first_attempt});
    ProxyUnderTest proxy(upstream.port(), enable_probe_after_a_minute);
    CHECK(status_code(proxy.send(pay("k 1")).head) == 502);
    proxy.store().advance(61s);

    // Another instance releases the key and forwards a retry, whose outcome also becomes unknown.
    auto retry = test::make_claim(proxy.store().ids().at(0));
    proxy.store().before_takeover([&] {
        test::Client other(proxy.store());
        const auto record = other.lookup(retry.id).value().value();
        retry.route = record.route;
        retry.fingerprint = record.fingerprint;
        other.release(store::fencing_token(record));
        other.claim(retry);
        other.mark_unknown(test::make_token(retry), "reset");
    });
    CHECK(status_code(proxy.send(pay("k 1")).head) == 409);
    test::Client observer(proxy.store());
    CHECK(test::require_record(observer.lookup(retry.id)).owner == retry.owner);
}

TEST_CASE("a fingerprint mismatch is rejected without an outcome probe") {
    ScriptedPeer upstream({close_after_request, respond_to_probe(done)});
    ProxyUnderTest proxy(upstream.port(), enable_probe);
    CHECK(status_code(proxy.send(pay("k 1")).head) == 502);
    const auto rejected = proxy.send(pay("k 1", "{\"other\":1}"));
    CHECK(status_code(rejected.head) == 422);
    CHECK(rejected.body.find("#key-reused") != std::string::npos);
    CHECK(upstream.connections() == 1);
}

TEST_CASE("an outcome probe carries the client's credentials but no content or conditional headers") {
    ScriptedPeer upstream({close_after_request, [](RawSocket& proxy) {
                               const auto head = proxy.read_head();
                               CHECK(has_line(head, "Authorization: Bearer me"));
                               CHECK(head.find("Content-") == std::string::npos);
                               CHECK(head.find("If-Match") == std::string::npos);
                               proxy.send(done);
                               proxy.close();
                           }});
    ProxyUnderTest proxy(upstream.port(), enable_probe);
    const std::string request =
        "POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nAuthorization: Bearer me\r\nIf-Match: \"x\"\r\n"
        "Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}";
    CHECK(status_code(proxy.send(request).head) == 502);
    CHECK(status_code(proxy.send(request).head) == 200);
    upstream.finish();
}

TEST_CASE("a store failure during an outcome probe does not cause a duplicate execution") {
    const auto step = GENERATE(as<std::string>(), "claim", "release");
    const auto when = GENERATE(MemoryDatabase::When::before_applying, MemoryDatabase::When::after_applying);
    std::atomic<int> executions = 0;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        const auto head = proxy.read_message().head;
        if (head.starts_with("GET")) {
            proxy.send(not_done);
        } else if (++executions > 1) {
            proxy.send("HTTP/1.1 201 Created\r\nContent-Length: 4\r\nConnection: close\r\n\r\npaid");
        }
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port(), enable_probe);
    CHECK(status_code(proxy.send(pay("k 1")).head) == 502);
    store::StoreError error;
    error.certainty = when == MemoryDatabase::When::before_applying ? store::StoreError::Certainty::not_applied
                                                                    : store::StoreError::Certainty::uncertain;
    proxy.store().fail_next(error, when, step);
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    auto response = proxy.send(pay("k 1"));
    CHECK(status_code(response.head) != 422);
    while (status_code(response.head) != 201 && std::chrono::steady_clock::now() < deadline)
        response = proxy.send(pay("k 1"));
    CHECK(response.body == "paid");
    CHECK(executions == 2);  // The failed attempt, and one more after the probe returned not_done.
}

}  // namespace probe_test
