// Asynchronous delivery (`delivery: async`). An acknowledged message is delivered despite failures, with one attempt in
// progress at a time. Duplicates are acknowledged but not forwarded.

#include <algorithm>
#include <mutex>

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"
#include "support/run.hpp"

namespace delivery_inbox_test {

using namespace oncegate;
using core::UnknownOutcomeRule;
using test::Gate;
using test::has_line;
using test::MemoryDatabase;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;
using When = MemoryDatabase::When;

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

ProxyUnderTest::Adjust inbox(const std::function<void(core::Policy&)>& adjust = {},
                             UnknownOutcomeRule rule = UnknownOutcomeRule::retry) {
    return [adjust, rule](config::Config& config) {
        auto& policy = *config.routes[0].policy;
        policy.delivery = core::Delivery::async;
        policy.unknown_outcome = rule;
        policy.completer.emplace();
        if (adjust) adjust(policy);
    };
}

/// An upstream that responds with `statuses` in order and then repeats the last one. Status 0 resets the connection.
struct Receiver {
    explicit Receiver(std::vector<int> sequence) : statuses(std::move(sequence)) {}

    std::vector<RawSocket::Message> received() {
        const std::lock_guard lock(mutex);
        return messages;
    }
    void wait_for(std::size_t count) {
        const auto deadline = std::chrono::steady_clock::now() + seconds(20);
        while (received().size() < count) {
            if (std::chrono::steady_clock::now() > deadline) FAIL("timed out waiting for a delivery");
            std::this_thread::yield();
        }
    }

    std::vector<int> statuses;
    std::mutex mutex;
    std::vector<RawSocket::Message> messages;
    ScriptedPeer peer{[this](RawSocket& proxy) {
        for (;;) {
            RawSocket::Message message;
            try {
                message = proxy.read_message();
            } catch (const test::PeerFailure&) {
                return;  // The proxy closed the connection.
            }
            int status = 0;
            {
                const std::lock_guard lock(mutex);
                status = statuses[std::min(messages.size(), statuses.size() - 1)];
                messages.push_back(std::move(message));
            }
            if (status == 0) return proxy.reset();
            proxy.send("HTTP/1.1 " + std::to_string(status) + " Status\r\nContent-Length: 2\r\n\r\nok");
        }
    }};
};

std::string delivered(int count) {
    return "oncegate_deliveries_total{result=\"delivered\",route=\"pay\"} " + std::to_string(count);
}
std::string rescheduled(int count) {
    return "oncegate_deliveries_total{result=\"rescheduled\",route=\"pay\"} " + std::to_string(count);
}
std::string undelivered(int count) {
    return "oncegate_deliveries_total{result=\"undelivered\",route=\"pay\"} " + std::to_string(count);
}

store::StoreError make_store_error(When when) {
    store::StoreError error;
    error.certainty = when == When::before_applying ? store::StoreError::Certainty::not_applied
                                                    : store::StoreError::Certainty::uncertain;
    error.detail = "injected failure";
    return error;
}

}  // namespace

TEST_CASE("a message and its duplicates are acknowledged without waiting for delivery") {
    Gate arrived;
    Gate resume;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        const auto message = proxy.read_message();
        if (message.body != "{\"a\":1}" || message.head.find("Idempotency-Attempt") != std::string::npos)
            throw test::PeerFailure("unexpected message");
        arrived.open();
        resume.wait();
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), inbox([](core::Policy& policy) {
                             policy.accepted = core::AcceptedResponse{200, "text/plain", "thanks"};
                         }));
    auto sender = proxy.connect();
    const auto check_accepted = [](const RawSocket::Message& response) {
        CHECK(status_code(response.head) == 200);
        CHECK(has_line(response.head, "Content-Type: text/plain"));
        CHECK(response.body == "thanks");
    };
    sender.send(pay("k", "{\"a\":1}"));
    check_accepted(sender.read_message());
    arrived.wait();
    sender.send(pay("k", "{\"a\":1}"));  // A duplicate during delivery.
    check_accepted(sender.read_message());
    sender.send(pay("k", "{\"a\":2}"));
    CHECK(status_code(sender.read_message().head) == 422);
    resume.open();
    proxy.wait_for_metric(delivered(1));
    check_accepted(proxy.send(pay("k", "{\"a\":1}")));  // A duplicate after delivery.
    CHECK(status_code(proxy.send(pay("k", "{\"a\":2}")).head) == 422);
    CHECK(upstream.connections() == 1);
    CHECK(proxy.metrics().find("oncegate_requests_total{outcome=\"accepted\",route=\"pay\"} 3") != std::string::npos);
}

TEST_CASE("a failed delivery is retried with exponential backoff") {
    Receiver upstream({503, 0, 500, 200});
    ProxyUnderTest proxy(upstream.peer.port(), inbox());
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    int attempts = 1;
    for (const auto backoff : {seconds(5), seconds(10), seconds(20)}) {
        proxy.wait_for_metric(rescheduled(attempts));
        proxy.store().advance(backoff - milliseconds(1));
        CHECK(status_code(proxy.send(pay("k")).head) == 202);  // A duplicate does not trigger an attempt.
        CHECK(upstream.received().size() == static_cast<std::size_t>(attempts));
        proxy.store().advance(milliseconds(1));
        upstream.wait_for(static_cast<std::size_t>(++attempts));
    }
    proxy.wait_for_metric(delivered(1));
    const auto received = upstream.received();
    CHECK(has_line(received[3].head, "Idempotency-Attempt: 4"));
    CHECK(received[3].body == "{}");
    CHECK(has_line(received[3].head, "Idempotency-Key: k"));
    proxy.store().advance(std::chrono::hours(1));
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    CHECK(upstream.received().size() == 4);
}

TEST_CASE("a message becomes a dead letter after a permanent failure or the last attempt") {
    const auto status = GENERATE(400, 503);
    Receiver upstream({status});
    ProxyUnderTest proxy(upstream.peer.port(), inbox([](core::Policy& policy) { policy.completer->attempts = 2; }));
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    if (status == 503) {
        proxy.wait_for_metric(rescheduled(1));
        proxy.store().advance(seconds(5));
    }
    proxy.wait_for_metric(undelivered(1));
    const auto attempts = upstream.received().size();
    proxy.store().advance(std::chrono::hours(1));
    CHECK(attempts == (status == 503 ? 2U : 1U));
    CHECK(status_code(proxy.send(pay("k")).head) == 202);  // A resend restarts the retry schedule.
    proxy.wait_for_metric(status == 503 ? rescheduled(2) : undelivered(2));
    CHECK(upstream.received().size() == attempts + 1);
}

TEST_CASE("a store failure at any step of a resend does not lose the message") {
    const auto step = GENERATE(as<std::string>{}, "claim", "find_request", "lookup");
    const auto when = GENERATE(When::before_applying, When::after_applying);
    Receiver upstream({400, 200});
    ProxyUnderTest proxy(upstream.peer.port(),
                         inbox({}, GENERATE(UnknownOutcomeRule::retry, UnknownOutcomeRule::hold)));
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    proxy.wait_for_metric(undelivered(1));
    proxy.store().fail_next(make_store_error(when), when, step);
    CHECK(status_code(proxy.send(pay("k")).head) == 503);
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    proxy.store().advance(seconds(60));
    // This can expire the lease of an attempt that is not yet sent. The message then needs time to become due again.
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    for (int requeued = 0; proxy.metrics().find(delivered(1)) == std::string::npos; std::this_thread::yield()) {
        if (std::chrono::steady_clock::now() > deadline) FAIL("the message was never delivered");
        if (proxy.metrics().find(rescheduled(requeued + 1)) == std::string::npos) continue;
        ++requeued;
        proxy.store().advance(seconds(60));
    }
    CHECK(upstream.received().size() == 2);
}

TEST_CASE("unknown_outcome 'hold' does not resend a message that may have been processed") {
    Receiver upstream({0});
    ProxyUnderTest proxy(upstream.peer.port(), inbox({}, UnknownOutcomeRule::hold));
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    proxy.wait_for_metric(undelivered(1));
    proxy.store().advance(std::chrono::hours(1));
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    CHECK(upstream.received().size() == 1);
}

TEST_CASE("unknown_outcome 'hold' resends a message after a retryable status") {
    Receiver upstream({503, 200});
    ProxyUnderTest proxy(upstream.peer.port(), inbox({}, UnknownOutcomeRule::hold));
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    proxy.wait_for_metric(rescheduled(1));
    proxy.store().advance(seconds(5));
    proxy.wait_for_metric(delivered(1));
    CHECK(upstream.received().size() == 2);
}

TEST_CASE("a store failure at any step does not lose an acknowledged message") {
    const auto step = GENERATE(as<std::string>{}, "claim", "complete", "mark_unknown", "find_request", "dequeue_due",
                               "reschedule", "find_earlier_request", "lock_entity", "advance_sequence");
    const auto when = GENERATE(When::before_applying, When::after_applying);
    const auto rule = GENERATE(UnknownOutcomeRule::retry, UnknownOutcomeRule::hold);
    INFO(step << (when == When::before_applying ? " before" : " after"));
    INFO((rule == UnknownOutcomeRule::hold ? "hold" : "retry"));
    Receiver upstream({503, 200});
    const auto ordered = [](core::Policy& policy) { policy.order = core::OrderRule{"/id", "/at"}; };
    ProxyUnderTest proxy(upstream.peer.port(), inbox(ordered, rule));
    proxy.store().fail_next(make_store_error(when), when, step);
    const auto message = pay("k", "{\"id\":1,\"at\":1}");
    int status = status_code(proxy.send(message).head);
    if (step == "claim") {
        CHECK(status == 503);
        status = status_code(proxy.send(message).head);  // The sender retries after a 503.
    }
    CHECK(status == 202);
    // Advance the store's clock past leases, visibility timeouts and backoff delays.
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.metrics().find(delivered(1)) == std::string::npos) {
        if (std::chrono::steady_clock::now() > deadline) FAIL("the message was never delivered");
        proxy.store().advance(seconds(1));
        std::this_thread::yield();
    }
    CHECK(upstream.received().size() == 2);
}

TEST_CASE("unknown_outcome 'hold' resends after a retryable status even if rescheduling fails repeatedly") {
    const auto when = GENERATE(When::before_applying, When::after_applying);
    Gate arrived;
    Gate resume;
    std::atomic<int> resends = 0;
    ScriptedPeer upstream(
        {[&](RawSocket& proxy) {
             proxy.read_message();
             arrived.open();
             resume.wait();
             proxy.send("HTTP/1.1 503 Busy\r\nRetry-After: 0\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
             proxy.wait_end();
         },
         [&](RawSocket& proxy) {
             try {
                 proxy.read_message();
             } catch (const test::PeerFailure&) {
                 return;  // The proxy abandoned the attempt after a store failure.
             }
             ++resends;
             proxy.send("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
             proxy.wait_end();
         }});
    ProxyUnderTest proxy(upstream.port(), inbox({}, UnknownOutcomeRule::hold));
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    // With `unknown_outcome: hold`, the proxy marks the message as a dead letter before sending it, so that a crash
    // cannot cause a resend. Wait until that write is done, so that the injected failures affect only later writes.
    arrived.wait();
    proxy.store().fail_next(make_store_error(when), when, "mark_unknown", 3);
    resume.open();
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.metrics().find(delivered(1)) == std::string::npos) {
        if (std::chrono::steady_clock::now() > deadline) FAIL("the message was never resent");
        proxy.store().advance(seconds(1));
        std::this_thread::yield();
    }
    CHECK(resends == 1);
}

TEST_CASE("a message stays queued if its store write is unconfirmed, since a duplicate may have been acknowledged") {
    Gate resume;
    Gate arrived;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_message();
        arrived.open();
        resume.wait();
        proxy.send("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), inbox([](core::Policy& policy) { policy.lease = milliseconds(600); }));
    CHECK(status_code(proxy.send(pay("slow")).head) == 202);
    arrived.wait();
    proxy.store().fail_next(make_store_error(When::after_applying), When::after_applying, "claim");
    CHECK(status_code(proxy.send(pay("k")).head) == 503);
    CHECK(status_code(proxy.send(pay("k")).head) == 202);
    // The proxy must not delete the acknowledged message "k" when it cleans up after the failed claim. Give the cleanup
    // time to run by waiting for three lease renewals of the message "slow", which are 200 ms apart.
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    const auto renewals = proxy.store().call_count("renew");
    while (proxy.store().call_count("renew") < renewals + 3 && std::chrono::steady_clock::now() < deadline)
        std::this_thread::yield();
    CHECK(proxy.store().records() == 2);
    resume.open();
    proxy.store().advance(seconds(60));
    proxy.wait_for_metric(delivered(2));
}

TEST_CASE("a message for a removed route becomes a dead letter on the tenth dequeue") {
    Receiver upstream({200});
    ProxyUnderTest proxy(upstream.peer.port(), inbox());
    auto request = std::make_shared<store::StoredRequest>();
    request->after = milliseconds(0);
    request->acknowledged = true;
    store::TryClaim claim;
    claim.id.fill(1);
    claim.route = "gone";
    claim.ttl = seconds(120);  // The dead letter must be retained although the message is older than this.
    claim.request = std::move(request);
    store::Batch batch;
    batch.emplace_back(std::move(claim));
    boost::asio::io_context io;
    const auto backend = proxy.store().connect(io.get_executor());
    test::run(io, backend->apply(batch));

    const auto metric_line = [](std::string_view result, int count) {
        return "oncegate_deliveries_total{result=\"" + std::string(result) + "\",route=\"gone\"} " +
               std::to_string(count);
    };
    for (int poll = 1; poll < 10; ++poll) {
        proxy.wait_for_metric(metric_line("rescheduled", poll));
        CHECK(proxy.metrics().find(metric_line("undelivered", 0)) != std::string::npos);
        proxy.store().advance(seconds(60));
    }
    proxy.wait_for_metric(metric_line("undelivered", 1));
    CHECK(upstream.received().empty());
    store::Batch listing{store::ListDeadLetters()};
    const auto listed = test::run(io, backend->apply(listing));
    CHECK(std::get<std::vector<store::DeliveryStatus>>(listed.at(0)).size() == 1);
}

TEST_CASE("a message that is too large to store gets 413") {
    Receiver upstream({200});
    ProxyUnderTest proxy(upstream.peer.port(), inbox());
    const std::string body((8U << 20) + 1, 'x');
    const auto response = proxy.send(pay("k", body));
    CHECK(status_code(response.head) == 413);
    CHECK(response.body.find("#body-too-large") != std::string::npos);
    CHECK(proxy.store().records() == 0);
}

TEST_CASE("an oversized message gets 413 even while its key is in flight") {
    const test::SilentPort upstream;
    ProxyUnderTest proxy(upstream.port(), inbox());
    REQUIRE(status_code(proxy.send(pay("k")).head) == 202);
    CHECK(status_code(proxy.send(pay("k", std::string((8U << 20) + 1, 'x'))).head) == 413);
}

TEST_CASE("messages for one entity are delivered serially and never after a newer message") {
    constexpr int messages = 40;
    constexpr int entities = 3;
    std::atomic<int> concurrent = 0;
    std::atomic<bool> overlapped = false;
    std::mutex mutex;
    std::vector<std::vector<int>> received(entities);
    ScriptedPeer upstream([&](RawSocket& proxy) {
        for (;;) {
            RawSocket::Message message;
            try {
                message = proxy.read_message();
            } catch (const test::PeerFailure&) {
                return;
            }
            int entity = 0;
            int sequence = 0;
            std::sscanf(message.body.c_str(), "{\"id\":%d,\"at\":%d}", &entity, &sequence);
            {
                const std::lock_guard lock(mutex);
                received[static_cast<std::size_t>(entity)].push_back(sequence);
            }
            if (entity == 0 && ++concurrent > 1) overlapped = true;
            std::this_thread::yield();
            if (entity == 0) --concurrent;
            proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
        }
    });
    ProxyUnderTest proxy(upstream.port(),
                         inbox([](core::Policy& policy) { policy.order = core::OrderRule{"/id", "/at"}; }));
    for (int n = 0; n < messages; ++n) {
        const int shuffled = n * 17 % messages;
        for (int entity = 0; entity < entities; ++entity) {
            const auto body = "{\"id\":" + std::to_string(entity) + ",\"at\":" + std::to_string(shuffled) + "}";
            CHECK(status_code(proxy.send(pay(std::to_string(entity) + "-" + std::to_string(n), body)).head) == 202);
        }
    }
    const auto count = [&](const char* result) {
        const auto text = proxy.metrics();
        const std::string line = "oncegate_deliveries_total{result=\"" + std::string(result) + "\",route=\"pay\"} ";
        return std::stoi(text.substr(text.find(line) + line.size()));
    };
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    while (count("delivered") + count("superseded") < messages * entities) {
        if (std::chrono::steady_clock::now() > deadline) FAIL("some messages were neither delivered nor superseded");
        std::this_thread::yield();
    }
    CHECK_FALSE(overlapped);
    const std::lock_guard lock(mutex);
    for (const auto& sequences : received) {
        CHECK(std::is_sorted(sequences.begin(), sequences.end()));
        CHECK(sequences.back() == messages - 1);
    }
}

TEST_CASE("an ordered message that may have been processed is never queued again with unknown_outcome 'hold'") {
    Receiver upstream({0});
    const auto ordered = [](core::Policy& policy) { policy.order = core::OrderRule{"/id", "/at"}; };
    ProxyUnderTest proxy(upstream.peer.port(), inbox(ordered, UnknownOutcomeRule::hold));
    CHECK(status_code(proxy.send(pay("k", "{\"id\":1,\"at\":1}")).head) == 202);
    proxy.wait_for_metric(undelivered(1));
    // The message is marked as a dead letter before and after the attempt. A crash after any write between these two
    // would cause a second delivery.
    CHECK(proxy.store().call_count("reschedule") == 1);
    CHECK(proxy.store().call_count("mark_unknown") == 1);
}

}  // namespace delivery_inbox_test
