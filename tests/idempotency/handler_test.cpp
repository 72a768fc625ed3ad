// Keyed requests in each record state, tested with a scripted upstream and a manual store clock.

#include <thread>

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace handler_test {

using namespace oncegate;
using core::UnknownOutcome;
using test::Gate;
using test::has_line;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

using std::chrono::hours;
using std::chrono::milliseconds;
using std::chrono::seconds;

ProxyUnderTest::Adjust policy(const std::function<void(core::Policy&)>& adjust) {
    return [adjust](config::Config& config) { adjust(*config.routes[0].policy); };
}

ProxyUnderTest::Adjust with_unknown_outcome(UnknownOutcome rule) {
    return policy([rule](core::Policy& policy) { policy.unknown_outcome = rule; });
}

/// Makes duplicates wait for the first request, with a timeout that no test reaches.
ProxyUnderTest::Adjust with_waiting() {
    return policy([](core::Policy& policy) {
        policy.in_flight.action = core::InFlightRule::Action::wait;
        policy.in_flight.wait = seconds(20);
    });
}

/// Reads one request, sends `response`, and waits for the proxy to close the connection.
void respond(RawSocket& proxy, std::string_view response) {
    proxy.read_message();
    proxy.send(response);
    proxy.wait_end();
}

constexpr std::string_view created = "HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 4\r\n\r\npaid";

/// Returns a script that opens `arrived` when it has read a request, and responds after `resume` opens.
ScriptedPeer::Script gated_response(Gate& arrived, Gate& resume) {
    return [&](RawSocket& proxy) {
        proxy.read_message();
        arrived.open();
        resume.wait();
        proxy.send(created);
        proxy.wait_end();
    };
}

void reset_after_request(RawSocket& proxy) {
    proxy.read_message();
    proxy.reset();
}

}  // namespace

TEST_CASE("a replay is identical to the first response except for the replay header", "[R74][R78][R79][R81]") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_message();
        proxy.send(std::string("HTTP/1.1 201 Made\r\nset-COOKIE: a=1\r\nX-Odd:  v \r\nSet-Cookie: b=2\r\nX-Empty:\r\n"
                               "Connection: X-Hop, close\r\nX-Hop: 1\r\nLink: <a>\r\nX-Latin: caf\xE9\r\nLink: <b>\r\n"
                               "Transfer-Encoding: chunked\r\nTrailer: X-T\r\n\r\n3\r\na") +
                   '\0' + "b\r\n0\r\nX-T: 1\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port());
    const auto first = proxy.send(pay("k"));
    const auto second = proxy.send(pay("k"));
    CHECK(first.body == std::string("a\0b", 3));
    CHECK(second.body == first.body);

    const auto date_offset = first.head.find("\r\nDate: ");
    REQUIRE(date_offset != std::string::npos);
    CHECK(first.head.substr(0, date_offset) ==
          "HTTP/1.1 201 Made\r\nset-COOKIE: a=1\r\nX-Odd: v\r\nSet-Cookie: b=2\r\nX-Empty: \r\nLink: <a>\r\n"
          "X-Latin: caf\xE9\r\nLink: <b>");
    auto unmarked = second.head;
    const std::string marker = "Idempotent-Replayed: true\r\n";
    REQUIRE(unmarked.find(marker) != std::string::npos);
    unmarked.erase(unmarked.find(marker), marker.size());
    CHECK(unmarked == first.head);
    CHECK(upstream.connections() == 1);
}

TEST_CASE("a duplicate gets 409 and a different request gets 422 while the key is in flight", "[R53][R58]") {
    Gate resume;
    Gate arrived;
    ScriptedPeer upstream(gated_response(arrived, resume));
    ProxyUnderTest proxy(upstream.port());
    auto first = proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    const auto second = proxy.send(pay("k"));
    CHECK(status_code(second.head) == 409);
    CHECK(has_line(second.head, "Retry-After: 1"));
    CHECK(second.body.find("#in-flight") != std::string::npos);
    const auto other = proxy.send(pay("k", "{\"other\":1}"));
    CHECK(status_code(other.head) == 422);
    CHECK(other.body.find("#key-reused") != std::string::npos);
    resume.open();
    CHECK(first.read_message().body == "paid");
    CHECK(upstream.connections() == 1);
}

TEST_CASE("a waiting duplicate gets the replay when the first request completes", "[R59][R145]") {
    Gate resume;
    Gate arrived;
    ScriptedPeer upstream(gated_response(arrived, resume));
    ProxyUnderTest proxy(upstream.port(), with_waiting());
    auto first = proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    auto waiter = proxy.connect();
    waiter.send(pay("k"));
    resume.open();
    CHECK(first.read_message().body == "paid");
    const auto replay = waiter.read_message();
    CHECK(replay.body == "paid");
    CHECK(has_line(replay.head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 1);
}

TEST_CASE("a waiting duplicate is forwarded if the first request releases the key", "[R59][R92]") {
    Gate resume;
    Gate arrived;
    ScriptedPeer upstream({[&](RawSocket& proxy) {
                               proxy.read_message();
                               arrived.open();
                               resume.wait();
                               proxy.send("HTTP/1.1 429 Slow Down\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
                               proxy.wait_end();
                           },
                           [](RawSocket& proxy) { respond(proxy, created); }});
    ProxyUnderTest proxy(upstream.port(), with_waiting());
    auto first = proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    auto waiter = proxy.connect();
    waiter.send(pay("k"));
    resume.open();
    CHECK(status_code(first.read_message().head) == 429);
    const auto response = waiter.read_message();
    CHECK(status_code(response.head) == 201);
    CHECK_FALSE(has_line(response.head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 2);
}

TEST_CASE("unknown_outcome 'hold' rejects retries until the key expires", "[R62][R107]") {
    ScriptedPeer upstream({reset_after_request, [](RawSocket& proxy) { respond(proxy, created); }});
    ProxyUnderTest proxy(upstream.port());
    CHECK(status_code(proxy.send(pay("k")).head) == 502);
    proxy.store().advance(hours(23));
    const auto retry = proxy.send(pay("k"));
    CHECK(status_code(retry.head) == 409);
    CHECK(retry.body.find("#outcome-unknown") != std::string::npos);
    CHECK(upstream.connections() == 1);
    proxy.store().advance(hours(2));
    CHECK(status_code(proxy.send(pay("k")).head) == 201);
}

TEST_CASE("unknown_outcome 'retry' forwards a retry with the next attempt number", "[R63]") {
    std::string second_request;
    ScriptedPeer upstream({reset_after_request, [&](RawSocket& proxy) {
                               second_request = proxy.read_message().head;
                               proxy.send(created);
                               proxy.wait_end();
                           }});
    ProxyUnderTest proxy(upstream.port(), with_unknown_outcome(UnknownOutcome::retry));
    CHECK(status_code(proxy.send(pay("k")).head) == 502);
    CHECK(status_code(proxy.send(pay("k")).head) == 201);
    CHECK(has_line(second_request, "Idempotency-Attempt: 2"));
    CHECK(has_line(proxy.send(pay("k")).head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 2);
    CHECK(proxy.metrics().find("oncegate_takeovers_total{route=\"pay\"} 1") != std::string::npos);
}

TEST_CASE("retrying after an unknown outcome does not loop forever if the fingerprint settings have changed",
          "[R51][R63]") {
    ScriptedPeer upstream({reset_after_request, [](RawSocket& proxy) { respond(proxy, created); }});
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        config.routes[0].policy->unknown_outcome = UnknownOutcome::retry;
        // The second route shares records with the first but has fingerprinting disabled.
        config.routes[1].name = "pay";
        config.routes[1].match = config.routes[0].match;
        config.routes[1].policy = config.routes[0].policy;
        config.routes[1].policy->fingerprint.off = true;
        config.routes[1].enforced_methods = {"PUT"};
        config.routes[1].match.methods = {"PUT"};
    });
    CHECK(status_code(proxy.send(pay("k")).head) == 502);
    auto put = pay("k", "{\"other\":1}");
    put.replace(0, 4, "PUT");
    const auto takeover = proxy.send(put);
    CHECK(status_code(takeover.head) == 201);
    CHECK(proxy.store().call_count("claim") < 10);
}

TEST_CASE("conditional headers in a retry do not affect the replay", "[R137]") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        respond(proxy, "HTTP/1.1 201 Created\r\nETag: \"v1\"\r\nConnection: close\r\nContent-Length: 4\r\n\r\npaid");
    });
    ProxyUnderTest proxy(upstream.port());
    CHECK(status_code(proxy.send(pay("k")).head) == 201);
    auto retry = pay("k");
    retry.insert(retry.find("\r\n") + 2, "If-None-Match: \"v1\"\r\nIf-Match: \"other\"\r\n");
    const auto replay = proxy.send(retry);
    CHECK(status_code(replay.head) == 201);
    CHECK(has_line(replay.head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 1);
}

TEST_CASE("the problem type distinguishes proxy errors from upstream errors", "[R98]") {
    const std::string upstream_problem = R"({"type":"https://api.test/errors#bad"})";
    ScriptedPeer upstream([&](RawSocket& proxy) {
        respond(proxy,
                "HTTP/1.1 400 Bad\r\nContent-Type: application/problem+json\r\nConnection: close\r\nContent-Length: " +
                    std::to_string(upstream_problem.size()) + "\r\n\r\n" + upstream_problem);
    });
    ProxyUnderTest proxy(upstream.port());
    CHECK(proxy.send(pay("k")).body == upstream_problem);
    const auto proxy_problem = proxy.send(pay("k", "{\"other\":1}"));
    CHECK(proxy_problem.body.starts_with(R"({"type":"http://api.test/.well-known/idempotency#key-reused")"));
}

TEST_CASE("an unknown outcome stays unknown if the next attempt gets a retryable status", "[R62][R91]") {
    std::string third_request;
    ScriptedPeer upstream(
        {reset_after_request,
         [](RawSocket& proxy) {
             respond(proxy, "HTTP/1.1 503 No\r\nRetry-After: 0\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
         },
         [&](RawSocket& proxy) {
             third_request = proxy.read_message().head;
             proxy.send(created);
             proxy.wait_end();
         }});
    ProxyUnderTest proxy(upstream.port(), with_unknown_outcome(UnknownOutcome::retry));
    CHECK(status_code(proxy.send(pay("k")).head) == 502);
    CHECK(status_code(proxy.send(pay("k")).head) == 503);
    CHECK(status_code(proxy.send(pay("k", "{\"another\":1}")).head) == 422);  // The key was not released.
    CHECK(status_code(proxy.send(pay("k")).head) == 201);
    CHECK(has_line(third_request, "Idempotency-Attempt: 3"));
}

TEST_CASE("unknown_outcome 'fail' records the error response and replays it", "[R63]") {
    ScriptedPeer upstream(reset_after_request);
    ProxyUnderTest proxy(upstream.port(), with_unknown_outcome(UnknownOutcome::fail));
    const auto first = proxy.send(pay("k"));
    CHECK(status_code(first.head) == 502);
    const auto second = proxy.send(pay("k"));
    CHECK(status_code(second.head) == 502);
    CHECK(has_line(second.head, "Idempotent-Replayed: true"));
    CHECK(second.body == first.body);
    CHECK(upstream.connections() == 1);
}

TEST_CASE("the key is released if the upstream is unreachable", "[R61]") {
    test::RefusingPort closed_port;
    ProxyUnderTest proxy(closed_port.port());
    const auto rejected = proxy.send(pay("k"));
    CHECK(status_code(rejected.head) == 502);
    CHECK(rejected.body.find("#upstream-unreachable") != std::string::npos);
    CHECK(proxy.store().records() == 0);
}

TEST_CASE("a key is replayed within its TTL and can be reused afterwards", "[R104][R105][R106]") {
    ScriptedPeer upstream([](RawSocket& proxy) { respond(proxy, created); });
    ProxyUnderTest proxy(upstream.port());
    proxy.send(pay("k"));
    proxy.store().advance(hours(23));
    CHECK(has_line(proxy.send(pay("k")).head, "Idempotent-Replayed: true"));
    proxy.store().advance(hours(2));  // A replay does not extend the TTL.
    CHECK_FALSE(has_line(proxy.send(pay("k")).head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 2);
}

TEST_CASE("an expired key gets 412 while its tombstone exists", "[R106][R102]") {
    ScriptedPeer upstream([](RawSocket& proxy) { respond(proxy, created); });
    ProxyUnderTest proxy(upstream.port(), policy([](core::Policy& policy) {
                             policy.after_ttl = core::AfterTtl::reject;
                             policy.tombstone = hours(24);
                         }));
    proxy.send(pay("k"));
    proxy.store().advance(hours(25));
    const auto retry = proxy.send(pay("k"));
    CHECK(status_code(retry.head) == 412);
    CHECK(retry.body.find("#key-expired") != std::string::npos);
    CHECK(upstream.connections() == 1);
}

TEST_CASE("a fingerprint mismatch leaves the record unchanged", "[R41][R52]") {
    ScriptedPeer upstream([](RawSocket& proxy) { respond(proxy, created); });
    ProxyUnderTest proxy(upstream.port());
    proxy.send(pay("k"));
    const auto other = proxy.send(pay("k", "{\"other\":1}"));
    CHECK(status_code(other.head) == 422);
    CHECK(other.body.find("whose body differs") != std::string::npos);
    CHECK(has_line(proxy.send(pay("k")).head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 1);
}

TEST_CASE("a client that disconnects before the response gets the replay on retry", "[R64]") {
    Gate resume;
    Gate arrived;
    ScriptedPeer upstream(gated_response(arrived, resume));
    ProxyUnderTest proxy(upstream.port(), with_waiting());
    auto first = proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    first.reset();
    auto retry = proxy.connect();
    retry.send(pay("k"));
    resume.open();
    CHECK(has_line(retry.read_message().head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 1);
}

TEST_CASE("a keyed request is not forwarded until its body is complete", "[R69]") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_message();
        proxy.send("HTTP/1.1 201 Created\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send("POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nContent-Length: 8\r\n\r\nhalf");
    // After a full round trip on another connection, the proxy has read the partial body.
    CHECK(status_code(proxy.send("GET /other HTTP/1.1\r\nHost: a\r\n\r\n").head) == 201);
    CHECK(upstream.connections() == 1);
    CHECK(proxy.store().call_count("claim") == 0);
    client.send("half");
    CHECK(status_code(client.read_head()) == 201);
    CHECK(upstream.connections() == 2);
}

TEST_CASE("a request with a truncated body is not forwarded and leaves no record", "[R65]") {
    ScriptedPeer upstream([](RawSocket& proxy) { respond(proxy, created); });
    ProxyUnderTest proxy(upstream.port());
    {
        auto client = proxy.connect();
        auto request = pay("k", "{\"amount\":1}");
        request.resize(request.size() - 3);
        client.send(request);
        client.half_close();
        client.wait_end();
    }
    CHECK(proxy.store().records() == 0);
    CHECK(upstream.connections() == 0);
}

TEST_CASE("a truncated large response resets the client connection and leaves the outcome unknown", "[R87][R147]") {
    ScriptedPeer upstream([](RawSocket& proxy) {
        proxy.read_message();
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + std::string(600'000, 'x'));
        proxy.close();
    });
    ProxyUnderTest proxy(upstream.port());
    auto client = proxy.connect();
    client.send(pay("k"));
    CHECK(client.wait_end() == RawSocket::End::reset);
    const auto second = proxy.send(pay("k"));
    CHECK(status_code(second.head) == 409);
    CHECK(second.body.find("#outcome-unknown") != std::string::npos);
}

TEST_CASE("a large response is replayed byte for byte from its stored chunks", "[R74]") {
    std::string body;
    for (int i = 0; body.size() < 3'000'000; ++i) body.append(std::to_string(i)).push_back('\0');
    ScriptedPeer upstream([&](RawSocket& proxy) {
        respond(proxy, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: " + std::to_string(body.size()) +
                           "\r\n\r\n" + body);
    });
    ProxyUnderTest proxy(upstream.port());
    CHECK(proxy.send(pay("k")).body == body);
    const auto replay = proxy.send(pay("k"));
    CHECK(has_line(replay.head, "Idempotent-Replayed: true"));
    CHECK(replay.body == body);
    CHECK(proxy.store().chunks() > 1);
}

TEST_CASE("the lease is renewed during a slow request", "[R66]") {
    Gate resume;
    Gate arrived;
    ScriptedPeer upstream(gated_response(arrived, resume));
    ProxyUnderTest proxy(upstream.port(), policy([](core::Policy& policy) { policy.lease = milliseconds(600); }));
    auto first = proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.store().call_count("renew") < 3 && std::chrono::steady_clock::now() < deadline)
        std::this_thread::yield();
    CHECK(proxy.store().call_count("renew") >= 3);
    resume.open();
    CHECK(first.read_message().body == "paid");
}

}  // namespace handler_test
