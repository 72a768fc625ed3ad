// An upstream that records the answer of its attempt itself: that answer is the client's, whatever came over HTTP.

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
using test::status_of;

namespace {

std::string field(std::string_view head, std::string_view name) {
    const std::string line = "\r\n" + std::string(name) + ": ";
    const auto at = head.find(line);
    if (at == std::string_view::npos) return {};
    const auto from = at + line.size();
    return std::string(head.substr(from, head.find("\r\n", from) - from));
}

/// Commits 201 "paid" and then does what `after` says.
struct Committing {
    explicit Committing(std::function<void(RawSocket&)> after, const ProxyUnderTest::Adjust& more = {})
        : peer([this, after = std::move(after)](RawSocket& connection) {
              const auto head = connection.read_message().head;
              ++executions;
              proxy.commit_as_upstream(field(head, "Idempotency-Token"), 201, "paid");
              after(connection);
              connection.wait_end();
          }),
          proxy(peer.port(), [&more](config::Config& config) {
              config.routes[0].policy->expose_token = true;
              if (more) more(config);
          }) {}

    std::atomic<int> executions = 0;
    ScriptedPeer peer;
    ProxyUnderTest proxy;
};

ScriptedPeer::Script answers(std::string response) {
    return [response = std::move(response)](RawSocket& connection) { connection.send(response); };
}

void check_recorded(const RawSocket::Message& answer, bool replayed) {
    CHECK(answer.head.starts_with("HTTP/1.1 201 Created\r\n"));  // committed without a reason phrase
    CHECK(has_line(answer.head, "X-By: upstream"));
    CHECK(answer.body == "paid");
    CHECK(has_line(answer.head, "Idempotent-Replayed: true") == replayed);
}

}  // namespace

TEST_CASE("the client gets the committed answer when the upstream then breaks off, fails or refuses",
          "[R62][R68][R74]") {
    const auto after = GENERATE(as<std::string>{}, "", "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n",
                                "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n",
                                "HTTP/1.1 201 Created\r\nContent-Length: 4\r\n\r\npa");
    INFO(after);
    Committing upstream([&after](RawSocket& connection) {
        if (!after.empty()) connection.send(after);
        connection.half_close();
    });
    check_recorded(upstream.proxy.ask(pay("k")), false);
    check_recorded(upstream.proxy.ask(pay("k")), true);
    CHECK(upstream.executions == 1);
}

TEST_CASE("an answer that differs from the committed one is overruled and counted") {
    const auto [response, overruled] = GENERATE(
        table<std::string, std::string>({{"HTTP/1.1 201 Made\r\nServer: s\r\nContent-Length: 4\r\n\r\npaid", "0"},
                                         {"HTTP/1.1 201 Created\r\nContent-Length: 4\r\n\r\nPAID", "1"},
                                         {"HTTP/1.1 500 Oh\r\nContent-Length: 4\r\n\r\npaid", "1"}}));
    INFO(response);
    Committing upstream(answers(response));
    check_recorded(upstream.proxy.ask(pay("k")), false);
    upstream.proxy.wait_for_metric("oncegate_response_mismatches_total{route=\"pay\"} " + overruled);
}

TEST_CASE("a large answer is checked against the record before its head goes out") {
    const std::string large(1'000'000, 'x');
    Committing upstream(answers("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + large));
    check_recorded(upstream.proxy.ask(pay("k")), false);
    upstream.proxy.wait_for_metric("oncegate_response_mismatches_total{route=\"pay\"} 1");
}

TEST_CASE("an answer that is committed while it streams ends as it began, or is cut off when it is another", "[R147]") {
    const std::string whole(1'000'000, 'x');
    const auto committed = GENERATE_COPY(as<std::string>{}, whole, "another");
    test::Gate begun;
    std::function<void(const std::string&, const std::string&)> note;
    ScriptedPeer upstream([&](RawSocket& connection) {
        const auto head = connection.read_message().head;
        connection.send("HTTP/1.1 201 Created\r\nContent-Length: 1000000\r\n\r\n" + whole.substr(0, 600'000));
        begun.wait();
        note(field(head, "Idempotency-Token"), committed);
        connection.send(whole.substr(600'000));
        connection.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) { config.routes[0].policy->expose_token = true; });
    note = [&proxy](const std::string& token, const std::string& body) { proxy.commit_as_upstream(token, 201, body); };
    auto client = proxy.connect();
    client.send(pay("k"));
    CHECK(status_of(client.read_head()) == 201);
    begun.open();
    if (committed == whole) {
        CHECK(client.read(whole.size()) == whole);
    } else {
        CHECK_THROWS_AS(client.read(whole.size()), test::PeerFailure);
    }
    CHECK(proxy.ask(pay("k")).body == committed);
}

TEST_CASE("a committed answer that cannot be read is 503, and the retry gets it", "[R72]") {
    // Also where a failure would be the result: it is not, for the upstream has recorded another one.
    const auto after =
        GENERATE(as<ScriptedPeer::Script>{}, answers("HTTP/1.1 201 Created\r\nContent-Length: 4\r\n\r\npaid"),
                 [](RawSocket& connection) { connection.half_close(); });
    Committing upstream(
        after, [](config::Config& config) { config.routes[0].policy->unknown_outcome = core::UnknownOutcome::fail; });
    store::StoreError away;
    away.certainty = store::StoreError::Certainty::not_applied;
    upstream.proxy.store().fail_next(away, MemoryDatabase::When::before_applying, "lookup");
    const auto first = upstream.proxy.ask(pay("k"));
    CHECK(status_of(first.head) == 503);
    CHECK(has_line(first.head, "Retry-After: 1"));
    check_recorded(upstream.proxy.ask(pay("k")), true);
    CHECK(upstream.executions == 1);
}

TEST_CASE("those who wait get the committed answer too", "[R59]") {
    test::Gate arrived;
    test::Gate go;
    Committing upstream(
        [&](RawSocket& connection) {
            arrived.open();
            go.wait();
            connection.half_close();
        },
        [](config::Config& config) {
            config.routes[0].policy->in_flight.action = core::InFlightRule::Action::wait;
            config.routes[0].policy->in_flight.wait = std::chrono::seconds(20);
        });
    auto first = upstream.proxy.connect();
    first.send(pay("k"));
    arrived.wait();
    auto waiter = upstream.proxy.connect();
    waiter.send(pay("k"));
    go.open();
    check_recorded(first.read_message(), false);
    check_recorded(waiter.read_message(), true);
    CHECK(upstream.executions == 1);
}

}  // namespace upstream_commit_test
