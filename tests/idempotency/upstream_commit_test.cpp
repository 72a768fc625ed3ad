// A response that the upstream commits directly to the store takes precedence over its HTTP response.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace upstream_commit_test {

using namespace oncegate;
using test::has_line;
using test::MemoryDatabase;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

std::string header_value(std::string_view head, std::string_view name) {
    const std::string line = "\r\n" + std::string(name) + ": ";
    const auto pos = head.find(line);
    if (pos == std::string_view::npos) return {};
    const auto start = pos + line.size();
    return std::string(head.substr(start, head.find("\r\n", start) - start));
}

/// A proxy and an upstream. The upstream commits a 201 response with the body "paid" and then runs `after_commit`.
struct CommitFixture {
    explicit CommitFixture(std::function<void(RawSocket&)> after_commit, const ProxyUnderTest::Adjust& adjust = {})
        : peer([this, after_commit = std::move(after_commit)](RawSocket& connection) {
              const auto head = connection.read_message().head;
              ++executions;
              proxy.commit_as_upstream(header_value(head, "Idempotency-Token"), 201, "paid");
              after_commit(connection);
              connection.wait_end();
          }),
          proxy(peer.port(), [&adjust](config::Config& config) {
              config.routes[0].policy->expose_token = true;
              if (adjust) adjust(config);
          }) {}

    std::atomic<int> executions = 0;
    ScriptedPeer peer;
    ProxyUnderTest proxy;
};

ScriptedPeer::Script respond_with(std::string response) {
    return [response = std::move(response)](RawSocket& connection) { connection.send(response); };
}

void check_recorded(const RawSocket::Message& response, bool replayed) {
    CHECK(response.head.starts_with("HTTP/1.1 201 Created\r\n"));  // The proxy adds the reason phrase.
    CHECK(has_line(response.head, "X-By: upstream"));
    CHECK(response.body == "paid");
    CHECK(has_line(response.head, "Idempotent-Replayed: true") == replayed);
}

}  // namespace

TEST_CASE("the client gets the response that the upstream committed to the store even if the upstream then fails") {
    const auto after_commit = GENERATE(as<std::string>{}, "", "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n",
                                       "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n",
                                       "HTTP/1.1 201 Created\r\nContent-Length: 4\r\n\r\npa");
    INFO(after_commit);
    CommitFixture fixture([&after_commit](RawSocket& connection) {
        if (!after_commit.empty()) connection.send(after_commit);
        connection.half_close();
    });
    check_recorded(fixture.proxy.send(pay("k")), false);
    check_recorded(fixture.proxy.send(pay("k")), true);
    CHECK(fixture.executions == 1);
}

TEST_CASE(
    "a response that the upstream committed to the store replaces a different HTTP response and counts a mismatch") {
    const auto [response, mismatches] = GENERATE(
        table<std::string, std::string>({{"HTTP/1.1 201 Made\r\nServer: s\r\nContent-Length: 4\r\n\r\npaid", "0"},
                                         {"HTTP/1.1 201 Created\r\nContent-Length: 4\r\n\r\nPAID", "1"},
                                         {"HTTP/1.1 500 Oh\r\nContent-Length: 4\r\n\r\npaid", "1"}}));
    INFO(response);
    CommitFixture fixture(respond_with(response));
    check_recorded(fixture.proxy.send(pay("k")), false);
    fixture.proxy.wait_for_metric("oncegate_response_mismatches_total{route=\"pay\"} " + mismatches);
}

TEST_CASE("a large HTTP response is compared with the one the upstream committed before headers reach the client") {
    const std::string large(1'000'000, 'x');
    CommitFixture fixture(respond_with("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + large));
    check_recorded(fixture.proxy.send(pay("k")), false);
    fixture.proxy.wait_for_metric("oncegate_response_mismatches_total{route=\"pay\"} 1");
}

TEST_CASE("a streaming response is aborted only if the upstream commits a different response") {
    const std::string streamed(1'000'000, 'x');
    const auto committed = GENERATE_COPY(as<std::string>{}, streamed, "another");
    test::Gate head_received;
    std::function<void(const std::string&, const std::string&)> commit;
    ScriptedPeer upstream([&](RawSocket& connection) {
        const auto head = connection.read_message().head;
        connection.send("HTTP/1.1 201 Created\r\nContent-Length: 1000000\r\n\r\n" + streamed.substr(0, 600'000));
        head_received.wait();
        commit(header_value(head, "Idempotency-Token"), committed);
        connection.send(streamed.substr(600'000));
        connection.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) { config.routes[0].policy->expose_token = true; });
    commit = [&proxy](const std::string& token, const std::string& body) {
        proxy.commit_as_upstream(token, 201, body);
    };
    auto client = proxy.connect();
    client.send(pay("k"));
    CHECK(status_code(client.read_head()) == 201);
    head_received.open();
    if (committed == streamed) {
        CHECK(client.read(streamed.size()) == streamed);
    } else {
        CHECK_THROWS_AS(client.read(streamed.size()), test::PeerFailure);
    }
    CHECK(proxy.send(pay("k")).body == committed);
}

TEST_CASE("a committed response that cannot be read yields 503 and is replayed on retry") {
    // Even `unknown_outcome: fail` must not return a 502 here, because the upstream has completed the record.
    const auto after_commit =
        GENERATE(as<ScriptedPeer::Script>{}, respond_with("HTTP/1.1 201 Created\r\nContent-Length: 4\r\n\r\npaid"),
                 [](RawSocket& connection) { connection.half_close(); });
    CommitFixture fixture(after_commit, [](config::Config& config) {
        config.routes[0].policy->unknown_outcome = core::UnknownOutcome::fail;
    });
    store::StoreError error;
    error.certainty = store::StoreError::Certainty::not_applied;
    fixture.proxy.store().fail_next(error, MemoryDatabase::When::before_applying, "lookup");
    const auto first = fixture.proxy.send(pay("k"));
    CHECK(status_code(first.head) == 503);
    CHECK(has_line(first.head, "Retry-After: 1"));
    check_recorded(fixture.proxy.send(pay("k")), true);
    CHECK(fixture.executions == 1);
}

TEST_CASE("a waiting duplicate gets the response that the upstream committed to the store") {
    test::Gate arrived;
    test::Gate resume;
    CommitFixture fixture(
        [&](RawSocket& connection) {
            arrived.open();
            resume.wait();
            connection.half_close();
        },
        [](config::Config& config) {
            config.routes[0].policy->in_flight.action = core::InFlightRule::Action::wait;
            config.routes[0].policy->in_flight.wait = std::chrono::seconds(20);
        });
    auto first = fixture.proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    auto waiter = fixture.proxy.connect();
    waiter.send(pay("k"));
    resume.open();
    check_recorded(first.read_message(), false);
    check_recorded(waiter.read_message(), true);
    CHECK(fixture.executions == 1);
}

}  // namespace upstream_commit_test
