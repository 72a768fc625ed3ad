// Asynchronous delivery under contention. A waiting message can lose its claim or entity lock to another instance, and
// messages for a saturated upstream remain in the store.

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
using test::status_code;

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

/// How long a receiver may delay its response. A test sends hundreds of requests in this time, also on a slow machine.
constexpr seconds longest_pause{120};

/// An upstream that responds to the first message with `first_status` after `resume` opens, and to the rest with 200.
struct Receiver {
    std::atomic<int> messages = 0;
    int first_status = 200;
    Gate arrived;
    Gate resume;
    ScriptedPeer peer{[this](RawSocket& proxy) {
        for (;;) {
            try {
                proxy.read_message();
            } catch (const test::PeerFailure&) {
                return;  // The proxy closed the connection.
            }
            const bool first = ++messages == 1;
            if (first) arrived.open();
            if (first) resume.wait_for(longest_pause);
            proxy.send("HTTP/1.1 " + std::to_string(first ? first_status : 200) +
                       " Status\r\nContent-Length: 0\r\n\r\n");
        }
    }};
};

/// Allows one delivery at a time: the upstream has two connections, one of which is reserved for clients.
ProxyUnderTest::Adjust serial_delivery(const std::function<void(core::Policy&)>& adjust) {
    return [adjust](config::Config& config) {
        auto& policy = *config.routes[0].policy;
        policy.delivery = core::Delivery::async;
        policy.unknown_outcome = core::UnknownOutcomeRule::retry;
        policy.completer.emplace();
        config.upstreams[0].max_connections = 2;
        adjust(policy);
    };
}

std::string deliveries(const char* result, int count) {
    return "oncegate_deliveries_total{result=\"" + std::string(result) + "\",route=\"pay\"} " + std::to_string(count);
}

void wait_for_calls(ProxyUnderTest& proxy, std::string_view operation, std::size_t count) {
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.store().call_count(operation) < count) {
        if (std::chrono::steady_clock::now() > deadline) FAIL("timed out waiting for store operation " << operation);
        std::this_thread::yield();
    }
}

/// Waits until `receiver` has read `count` messages. The timeout applies to each message separately.
void wait_for_messages(const Receiver& receiver, int count) {
    for (int number = 1; number <= count; ++number) {
        const auto deadline = std::chrono::steady_clock::now() + test::test_timeout;
        while (receiver.messages < number) {
            if (std::chrono::steady_clock::now() > deadline) FAIL("timed out waiting for message " << number);
            std::this_thread::yield();
        }
    }
}

/// Simulates another instance that takes over the only record not in `excluded`. That instance marks the request as a
/// dead letter, as is required before an attempt that must not be repeated, and then records an unknown outcome.
void attempt_from_other_instance(ProxyUnderTest& proxy, const std::vector<store::RecordId>& excluded) {
    const auto ids = proxy.store().ids();
    const auto id = *std::find_if(ids.begin(), ids.end(), [&](const store::RecordId& candidate) {
        return std::find(excluded.begin(), excluded.end(), candidate) == excluded.end();
    });
    boost::asio::io_context io;
    const auto backend = proxy.store().connect(io.get_executor());
    const auto apply = [&](store::Call operation) {
        store::Batch batch;
        batch.push_back(std::move(operation));
        return test::run(io, backend->apply(batch)).at(0);
    };
    const auto record = std::get<std::optional<store::Record>>(apply(store::Lookup{id})).value();
    store::TryClaim claim;
    claim.id = id;
    claim.owner.fill(7);
    claim.route = record.route;
    claim.fingerprint = record.fingerprint;
    claim.take_over_unknown = true;
    const auto outcome = std::get<store::ClaimOutcome>(apply(claim));
    REQUIRE(std::get<store::Claimed>(outcome).attempt == 2);
    const store::Reschedule dead_lettered{id, {}, {std::nullopt, {core::Cause::Kind::sending}}};
    REQUIRE(std::holds_alternative<store::WriteResult>(apply(dead_lettered)));
    apply(store::MarkUnknown{store::FencingToken{id, claim.owner, 2}, {core::Cause::Kind::broken}});
}

}  // namespace

TEST_CASE("a proxy instance that no longer owns a message's key does not cause a second delivery") {
    Receiver upstream;
    ProxyUnderTest proxy(upstream.peer.port(), serial_delivery([](core::Policy& policy) {
                             policy.unknown_outcome = core::UnknownOutcomeRule::hold;
                         }));
    CHECK(status_code(proxy.send(pay("first")).head) == 202);
    upstream.arrived.wait();
    const auto existing_ids = proxy.store().ids();
    CHECK(status_code(proxy.send(pay("lost")).head) == 202);  // Queued behind the first message.
    proxy.store().advance(seconds(61));
    attempt_from_other_instance(proxy, existing_ids);
    upstream.resume.open();
    proxy.wait_for_metric(deliveries("delivered", 1));
    proxy.wait_for_metric(deliveries("rescheduled", 1));
    proxy.store().advance(std::chrono::hours(2));
    wait_for_calls(proxy, "dequeue_due", proxy.store().call_count("dequeue_due") + 3);
    CHECK(upstream.messages == 1);
}

TEST_CASE("an ordered message whose lease expired reacquires its entity's ordering lock before it is sent") {
    Receiver upstream;
    ProxyUnderTest proxy(upstream.peer.port(), serial_delivery([](core::Policy& policy) {
                             policy.lease = milliseconds(1000);  // The lease must expire only when renewals fail.
                             policy.order = core::OrderRule{"/id", "/at"};
                         }));
    CHECK(status_code(proxy.send(pay("first", "{\"id\":1,\"at\":1}")).head) == 202);
    upstream.arrived.wait();
    CHECK(status_code(proxy.send(pay("old", "{\"id\":2,\"at\":1}")).head) == 202);
    wait_for_calls(proxy, "lock_entity", 2);
    // A failed renewal is retried after a tenth of the lease, so 24 failures expire both leases.
    store::StoreError error;
    error.certainty = store::StoreError::Certainty::not_applied;
    const auto renewals = proxy.store().call_count("renew");
    proxy.store().fail_next(error, MemoryDatabase::When::before_applying, "renew", 24);
    wait_for_calls(proxy, "renew", renewals + 28);
    upstream.resume.open();
    proxy.wait_for_metric(deliveries("rescheduled", 1));
    CHECK(upstream.messages == 1);
    proxy.store().advance(seconds(5));
    proxy.wait_for_metric(deliveries("delivered", 2));
}

TEST_CASE("messages for a saturated upstream stay in the store and do not delay other upstreams") {
    constexpr int queue_capacity = 500;                  // The size of the in-memory delivery queue.
    constexpr int message_count = queue_capacity + 220;  // Up to 191 more are dequeued in advance.
    Receiver hanging;
    Receiver upstream;
    upstream.first_status = 503;
    upstream.resume.open();
    ProxyUnderTest proxy(upstream.peer.port(), [&](config::Config& config) {
        serial_delivery([](core::Policy&) {})(config);
        auto target = config.upstreams[0];
        target.name = "hanging";
        target.servers[0].port = hanging.peer.port();
        target.timeouts.response = longest_pause;
        config.upstreams.push_back(target);
        auto route = config.routes[0];
        route.name = "hangs";
        route.match.methods = {"PATCH"};
        route.enforced_methods = {"PATCH"};
        route.upstream = 1;
        config.routes.insert(config.routes.begin(), route);
    });
    auto sender = proxy.connect();
    for (int number = 0; number < message_count; ++number) {
        sender.send(pay(std::to_string(number)).replace(0, 4, "PATCH"));
        CHECK(status_code(sender.read_message().head) == 202);
    }
    hanging.arrived.wait();
    wait_for_calls(proxy, "mark_unknown", message_count - queue_capacity);
    wait_for_calls(proxy, "find_scan_bound", proxy.store().call_count("find_scan_bound") + 3);
    CHECK(proxy.store().call_count("mark_unknown") == message_count - queue_capacity);
    CHECK(proxy.store().call_count("claim") < 2 * message_count - queue_capacity);

    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    proxy.wait_for_metric(deliveries("rescheduled", 1));
    proxy.store().advance(seconds(5));
    proxy.wait_for_metric(deliveries("delivered", 1));
    CHECK(hanging.messages == 1);
    hanging.resume.open();
    // Leases are renewed in real time. If the store's clock ran ahead now, the leases of the messages in memory would
    // expire, and every poll would dequeue those messages again.
    wait_for_messages(hanging, queue_capacity);
    // The proxy postponed the messages that it had no capacity to send. Advance the clock to make them due again.
    proxy.store().advance(seconds(2));
    proxy.wait_for_metric("oncegate_deliveries_total{result=\"delivered\",route=\"hangs\"} " +
                          std::to_string(message_count));
    CHECK(hanging.messages == message_count);
}

}  // namespace delivery_shared_inbox_test
