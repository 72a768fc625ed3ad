// Messages of `delivery: async` that are not this instance's alone: whose claim or turn went to others while it waited,
// or that wait in the store because their upstream has no room.

#include <algorithm>

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"
#include "support/run.hpp"

namespace delivery_shared_inbox_test {

using namespace oncegate;
using test::Gate;
using test::MemoryDatabase;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_of;

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

/// Answers `status` to every message, the first one only when it may.
struct Receiver {
    std::atomic<int> messages = 0;
    int first_status = 200;
    Gate arrived;
    Gate go;
    ScriptedPeer peer{[this](RawSocket& proxy) {
        for (;;) {
            try {
                proxy.read_message();
            } catch (const test::PeerFailure&) {
                return;  // the proxy closed the connection
            }
            const bool first = ++messages == 1;
            if (first) arrived.open();
            if (first) go.wait();
            proxy.send("HTTP/1.1 " + std::to_string(first ? first_status : 200) + " So\r\nContent-Length: 0\r\n\r\n");
        }
    }};
};

/// One message at a time: the upstream has two connections, and clients come first.
ProxyUnderTest::Adjust one_by_one(const std::function<void(core::Policy&)>& more) {
    return [more](config::Config& config) {
        auto& policy = *config.routes[0].policy;
        policy.delivery = core::Delivery::async;
        policy.unknown_outcome = core::UnknownOutcome::retry;
        policy.completer.emplace();
        policy.completer->after = std::chrono::hours(1);
        config.upstreams[0].max_connections = 2;
        more(policy);
    };
}

std::string deliveries(const char* result, int count) {
    return "oncegate_deliveries_total{result=\"" + std::string(result) + "\",route=\"pay\"} " + std::to_string(count);
}

void wait_until_tried(ProxyUnderTest& proxy, std::string_view operation, std::size_t times) {
    const auto limit = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.store().tried(operation) < times) {
        if (std::chrono::steady_clock::now() > limit) FAIL("never tried: " << operation);
        std::this_thread::yield();
    }
}

/// Another instance takes over the one record that is not in `others`, marks its request as given up, as it does before
/// it sends what must not be sent twice, and never hears what became of it.
void send_elsewhere(ProxyUnderTest& proxy, const std::vector<store::RecordId>& others) {
    const auto ids = proxy.store().ids();
    const auto id = *std::find_if(ids.begin(), ids.end(), [&](const store::RecordId& one) {
        return std::find(others.begin(), others.end(), one) == others.end();
    });
    boost::asio::io_context io;
    const auto backend = proxy.store().connect(io.get_executor());
    const auto apply = [&](store::Operation operation) {
        store::Batch batch;
        batch.push_back(std::move(operation));
        return test::run(io, backend->apply(std::move(batch))).at(0);
    };
    const auto record = std::get<std::optional<store::Record>>(apply(store::Lookup{id})).value();
    store::Claim claim;
    claim.id = id;
    claim.owner.fill(7);
    claim.route = record.route;
    claim.fingerprint = record.fingerprint;
    claim.take_over_unknown = true;
    const auto outcome = std::get<store::ClaimOutcome>(apply(claim));
    REQUIRE(std::get<store::Claimed>(outcome).attempt == 2);
    const store::Reschedule dead_lettered{id, 0, std::nullopt, "it was being sent"};
    REQUIRE(test::run(io, backend->run(store::Command(dead_lettered))).has_value());
    apply(store::MarkUnknown{store::FencingToken{id, claim.owner, 2}, "the upstream broke off"});
}

}  // namespace

TEST_CASE("an instance that lost its claim does not have the message sent a second time", "[R62][R68]") {
    Receiver upstream;
    ProxyUnderTest proxy(upstream.peer.port(),
                         one_by_one([](core::Policy& policy) { policy.unknown_outcome = core::UnknownOutcome::hold; }));
    CHECK(status_of(proxy.ask(pay("first")).head) == 202);
    upstream.arrived.wait();
    const auto before = proxy.store().ids();
    CHECK(status_of(proxy.ask(pay("lost")).head) == 202);  // waits for its place
    proxy.store().advance(seconds(61));
    send_elsewhere(proxy, before);
    const auto told = proxy.store().tried("postpone");
    upstream.go.open();
    proxy.wait_for_metric(deliveries("delivered", 1));
    wait_until_tried(proxy, "postpone", told + 2);
    proxy.store().advance(std::chrono::hours(2));
    wait_until_tried(proxy, "take_due", proxy.store().tried("take_due") + 3);
    CHECK(upstream.messages == 1);
}

TEST_CASE("a message whose turn may have passed with its lease is not sent before it has asked again", "[R66]") {
    Receiver upstream;
    ProxyUnderTest proxy(upstream.peer.port(), one_by_one([](core::Policy& policy) {
                             policy.lease = milliseconds(1000);  // The lease must expire only when renewals fail.
                             policy.order = core::OrderRule{"/id", "/at"};
                         }));
    CHECK(status_of(proxy.ask(pay("first", "{\"id\":1,\"at\":1}")).head) == 202);
    upstream.arrived.wait();
    CHECK(status_of(proxy.ask(pay("old", "{\"id\":2,\"at\":1}")).head) == 202);
    wait_until_tried(proxy, "take_turn", 2);
    // Two leases, each tried again after a tenth: both have passed when a renewal comes through again.
    store::StoreError cut_off;
    cut_off.certainty = store::StoreError::Certainty::not_applied;
    const auto renewals = proxy.store().tried("renew");
    proxy.store().fail_next(cut_off, MemoryDatabase::When::before_applying, "renew", 24);
    wait_until_tried(proxy, "renew", renewals + 28);
    upstream.go.open();
    proxy.wait_for_metric(deliveries("rescheduled", 1));
    CHECK(upstream.messages == 1);
    proxy.store().advance(seconds(5));
    proxy.wait_for_metric(deliveries("delivered", 2));
}

TEST_CASE("what waits for an upstream without room stays in the store and holds up nobody") {
    constexpr int more_than_fit = 520;
    Receiver hanging;
    Receiver upstream;
    upstream.first_status = 503;
    upstream.go.open();
    ProxyUnderTest proxy(upstream.peer.port(), [&](config::Config& config) {
        one_by_one([](core::Policy&) {})(config);
        auto target = config.upstreams[0];
        target.name = "hanging";
        target.servers[0].port = hanging.peer.port();
        config.upstreams.push_back(target);
        auto route = config.routes[0];
        route.name = "hangs";
        route.match.methods = {"PATCH"};
        route.enforced_methods = {"PATCH"};
        route.upstream = 1;
        config.routes.insert(config.routes.begin(), route);
    });
    auto sender = proxy.connect();
    for (int number = 0; number < more_than_fit; ++number) {
        sender.send(pay(std::to_string(number)).replace(0, 4, "PATCH"));
        CHECK(status_of(sender.read_message().head) == 202);
    }
    hanging.arrived.wait();
    wait_until_tried(proxy, "postpone", more_than_fit - 500);
    const auto put_back = proxy.store().tried("postpone");
    wait_until_tried(proxy, "look_ahead", proxy.store().tried("look_ahead") + 3);
    CHECK(proxy.store().tried("postpone") == put_back);

    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    proxy.wait_for_metric(deliveries("rescheduled", 1));
    proxy.store().advance(seconds(5));
    proxy.wait_for_metric(deliveries("delivered", 1));
    CHECK(hanging.messages == 1);
    hanging.go.open();
    const auto all = "{result=\"delivered\",route=\"hangs\"} " + std::to_string(more_than_fit) + "\n";
    const auto limit = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.metrics().find(all) == std::string::npos) {
        if (std::chrono::steady_clock::now() > limit) FAIL("not all were delivered once there was room");
        wait_until_tried(proxy, "take_due", proxy.store().tried("take_due") + 3);
        proxy.store().advance(seconds(2));  // some were taken together with the one that there was room for
    }
}

}  // namespace delivery_shared_inbox_test
