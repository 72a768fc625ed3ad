// `completer`: the proxy itself sends again what no client came back for, under the rules that hold for clients.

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
using test::status_of;

namespace {

void completes(config::Config& config) {
    auto& policy = *config.routes[0].policy;
    policy.unknown_outcome = core::UnknownOutcome::retry;
    policy.completer.emplace();
}

void breaks_off(RawSocket& proxy) {
    proxy.read_message();
    proxy.reset();
}

/// Pays, and tells by the body which attempt it was.
void pays(RawSocket& proxy) {
    const auto message = proxy.read_message();
    const bool second = has_line(message.head, "Idempotency-Attempt: 2");
    if (message.body != "{\"amount\":1}") throw test::PeerFailure("another request");
    proxy.send(std::string("HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 6\r\n\r\n") +
               (second ? "second" : "other!"));
    proxy.wait_end();
}

constexpr const char* delivered = "oncegate_deliveries_total{result=\"delivered\",route=\"pay\"} 1";

}  // namespace

TEST_CASE("a request whose client never comes back is sent again after a while, and a late retry gets its answer",
          "[R63][R74]") {
    ScriptedPeer upstream({breaks_off, pays});
    ProxyUnderTest proxy(upstream.port(), completes);
    const auto request = pay("k", "{\"amount\":1}");
    CHECK(status_of(proxy.ask(request).head) == 502);
    proxy.store().advance(seconds(60));
    proxy.wait_for_metric(delivered);
    const auto late = proxy.ask(request);
    CHECK(status_of(late.head) == 201);
    CHECK(late.body == "second");
    CHECK(has_line(late.head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 2);
}

TEST_CASE("a client that comes back first takes its key over, and nothing is left to send", "[R63]") {
    ScriptedPeer upstream({breaks_off, pays, [](RawSocket&) {}});
    ProxyUnderTest proxy(upstream.port(), completes);
    const auto request = pay("k", "{\"amount\":1}");
    CHECK(status_of(proxy.ask(request).head) == 502);
    CHECK(proxy.ask(request).body == "second");
    const auto looks = proxy.store().tried("take_due");
    proxy.store().advance(std::chrono::hours(1));
    const auto limit = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.store().tried("take_due") < looks + 3 && std::chrono::steady_clock::now() < limit)
        std::this_thread::yield();
    CHECK(has_line(proxy.ask(request).head, "Idempotent-Replayed: true"));
    CHECK(upstream.connections() == 2);
}

TEST_CASE("the proxy's own attempts have a last one, also when a client is at it whenever the next is due", "[R63]") {
    Gate over;
    std::atomic<int> own = 0;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        const auto head = proxy.read_message().head;
        if (head.find("X-Retry") != std::string::npos) {
            over.wait();
        } else {
            ++own;
        }
        proxy.reset();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        completes(config);
        config.routes[0].policy->completer->attempts = 2;
    });
    auto request = pay("k");
    CHECK(status_of(proxy.ask(request).head) == 502);
    proxy.store().advance(seconds(60));
    proxy.wait_for_metric("oncegate_deliveries_total{result=\"rescheduled\",route=\"pay\"} 1");

    request.insert(request.find("\r\n") + 2, "X-Retry: 1\r\n");
    auto client = proxy.connect();
    client.send(request);
    const auto limit = std::chrono::steady_clock::now() + seconds(20);
    while (upstream.connections() < 3 && std::chrono::steady_clock::now() < limit) std::this_thread::yield();
    const auto put_off = proxy.store().tried("postpone");
    proxy.store().advance(seconds(10));
    while (proxy.store().tried("postpone") == put_off && std::chrono::steady_clock::now() < limit)
        std::this_thread::yield();
    over.open();
    CHECK(status_of(client.read_message().head) == 502);

    proxy.store().advance(seconds(60));
    proxy.wait_for_metric("oncegate_deliveries_total{result=\"undelivered\",route=\"pay\"} 1");
    CHECK(own == 3);  // the client's first one, and two
}

TEST_CASE("a route that keeps no requests asks the store for none") {
    ScriptedPeer upstream(breaks_off);
    ProxyUnderTest proxy(upstream.port());
    CHECK(status_of(proxy.ask(pay("k")).head) == 502);
    CHECK(proxy.store().tried("take_due") == 0);
}

TEST_CASE("a large answer to a request without its client is recorded whole", "[R64][R74]") {
    const std::string large(1'000'000, 'x');
    ScriptedPeer upstream({breaks_off, [&](RawSocket& proxy) {
                               proxy.read_message();
                               proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + large);
                               proxy.wait_end();
                           }});
    ProxyUnderTest proxy(upstream.port(), completes);
    CHECK(status_of(proxy.ask(pay("k")).head) == 502);
    proxy.store().advance(seconds(60));
    proxy.wait_for_metric(delivered);
    CHECK(proxy.ask(pay("k")).body == large);
}

TEST_CASE("a status that frees the key does not where the store cannot say what the attempt has noted", "[R62]") {
    const bool store_fails = GENERATE(false, true);
    std::atomic<int> second = 0;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        second += has_line(proxy.read_message().head, "Idempotency-Attempt: 2") ? 1 : 0;
        proxy.send("HTTP/1.1 503 Busy\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        config.routes[0].policy->unknown_outcome = core::UnknownOutcome::retry;
        config.routes[0].policy->expose_token = true;
    });
    store::StoreError away;
    away.certainty = store::StoreError::Certainty::not_applied;
    if (store_fails) proxy.store().fail_next(away, test::MemoryDatabase::When::before_applying, "get_checkpoint");
    CHECK(status_of(proxy.ask(pay("k")).head) == 503);
    CHECK(status_of(proxy.ask(pay("k")).head) == 503);
    CHECK(second == (store_fails ? 1 : 0));
}

TEST_CASE("the next attempt is told how far the last one came, and is not made when the store cannot say", "[R62]") {
    const bool store_fails = GENERATE(false, true);
    std::atomic<int> attempts = 0;
    std::function<void(std::string_view)> note;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        const auto head = proxy.read_message().head;
        if (++attempts == 1) {
            const std::string name = "Idempotency-Token: ";
            const auto at = head.find(name) + name.size();
            note(head.substr(at, head.find("\r\n", at) - at));
            return proxy.reset();
        }
        const bool told = has_line(head, "Idempotency-Recovery-Point: RIDE_CREATED");
        proxy.send(std::string("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n") +
                   (told ? "y" : "n"));
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        config.routes[0].policy->unknown_outcome = core::UnknownOutcome::retry;
        config.routes[0].policy->expose_token = true;
    });
    note = [&](std::string_view token) { proxy.note_checkpoint(token, "RIDE_CREATED"); };
    auto first = pay("k");
    first.insert(first.find("\r\n") + 2, "Idempotency-Recovery-Point: FORGED\r\n");
    CHECK(status_of(proxy.ask(first).head) == 502);
    if (store_fails) {
        store::StoreError away;
        away.certainty = store::StoreError::Certainty::not_applied;
        proxy.store().fail_next(away, test::MemoryDatabase::When::before_applying, "get_checkpoint");
        const auto refused = proxy.ask(pay("k"));
        CHECK(status_of(refused.head) == 503);
        CHECK(attempts == 1);
    }
    CHECK(proxy.ask(pay("k")).body == "y");
    CHECK(attempts == 2);
}

}  // namespace delivery_completer_test
