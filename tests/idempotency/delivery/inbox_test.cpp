// `delivery: async`: what was acknowledged is delivered, once at a time, whatever fails on the way; duplicates are
// acknowledged again and go nowhere.

#include <algorithm>
#include <mutex>

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"
#include "support/run.hpp"

namespace delivery_inbox_test {

using namespace oncegate;
using core::UnknownOutcome;
using test::Gate;
using test::has_line;
using test::MemoryDatabase;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_of;
using When = MemoryDatabase::When;

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

ProxyUnderTest::Adjust inbox(const std::function<void(core::Policy&)>& more = {},
                             UnknownOutcome rule = UnknownOutcome::retry) {
    return [more, rule](config::Config& config) {
        auto& policy = *config.routes[0].policy;
        policy.delivery = core::Delivery::async;
        policy.unknown_outcome = rule;
        policy.completer.emplace();
        if (more) more(policy);
    };
}

/// Answers the statuses one after the other, the last one for ever; 0: breaks off.
struct Receiver {
    explicit Receiver(std::vector<int> answers) : statuses(std::move(answers)) {}

    std::vector<RawSocket::Message> received() {
        const std::lock_guard lock(mutex);
        return messages;
    }
    void wait_for(std::size_t count) {
        const auto limit = std::chrono::steady_clock::now() + seconds(20);
        while (received().size() < count) {
            if (std::chrono::steady_clock::now() > limit) FAIL("not delivered");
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
                return;  // the proxy closed the connection
            }
            int status = 0;
            {
                const std::lock_guard lock(mutex);
                status = statuses[std::min(messages.size(), statuses.size() - 1)];
                messages.push_back(std::move(message));
            }
            if (status == 0) return proxy.reset();
            proxy.send("HTTP/1.1 " + std::to_string(status) + " So\r\nContent-Length: 2\r\n\r\nok");
        }
    }};
};

std::string delivered(int count) {
    return "oncegate_deliveries_total{result=\"delivered\",route=\"pay\"} " + std::to_string(count);
}
std::string postponed(int count) {
    return "oncegate_deliveries_total{result=\"rescheduled\",route=\"pay\"} " + std::to_string(count);
}
std::string undelivered(int count) {
    return "oncegate_deliveries_total{result=\"undelivered\",route=\"pay\"} " + std::to_string(count);
}

store::StoreError broken(When when) {
    store::StoreError fault;
    fault.certainty = when == When::before_applying ? store::StoreError::Certainty::not_applied
                                                    : store::StoreError::Certainty::uncertain;
    fault.detail = "the test says so";
    return fault;
}

}  // namespace

TEST_CASE("a message is acknowledged before it is delivered, and so is each duplicate", "[R57]") {
    Gate arrived;
    Gate go;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        const auto message = proxy.read_message();
        if (message.body != "{\"a\":1}" || message.head.find("Idempotency-Attempt") != std::string::npos)
            throw test::PeerFailure("another message");
        arrived.open();
        go.wait();
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), inbox([](core::Policy& policy) {
                             policy.accepted = core::AcceptedResponse{200, "text/plain", "thanks"};
                         }));
    auto sender = proxy.connect();
    const auto check_accepted = [](const RawSocket::Message& answer) {
        CHECK(status_of(answer.head) == 200);
        CHECK(has_line(answer.head, "Content-Type: text/plain"));
        CHECK(answer.body == "thanks");
    };
    sender.send(pay("k", "{\"a\":1}"));
    check_accepted(sender.read_message());
    arrived.wait();
    sender.send(pay("k", "{\"a\":1}"));  // while it is being delivered
    check_accepted(sender.read_message());
    sender.send(pay("k", "{\"a\":2}"));
    CHECK(status_of(sender.read_message().head) == 422);
    go.open();
    proxy.wait_for_metric(delivered(1));
    check_accepted(proxy.ask(pay("k", "{\"a\":1}")));  // and when it is done
    CHECK(status_of(proxy.ask(pay("k", "{\"a\":2}")).head) == 422);
    CHECK(upstream.connections() == 1);
    CHECK(proxy.metrics().find("oncegate_requests_total{outcome=\"accepted\",route=\"pay\"} 3") != std::string::npos);
}

TEST_CASE("what the upstream does not take is sent again after longer and longer pauses", "[R63]") {
    Receiver upstream({503, 0, 500, 200});
    ProxyUnderTest proxy(upstream.peer.port(), inbox());
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    int attempts = 1;
    for (const auto pause : {seconds(5), seconds(10), seconds(20)}) {
        proxy.wait_for_metric(postponed(attempts));
        proxy.store().advance(pause - milliseconds(1));
        CHECK(status_of(proxy.ask(pay("k")).head) == 202);  // acknowledged, and left to the proxy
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
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    CHECK(upstream.received().size() == 4);
}

TEST_CASE("a message that is turned down, or was tried often enough, is given up") {
    const auto status = GENERATE(400, 503);
    Receiver upstream({status});
    ProxyUnderTest proxy(upstream.peer.port(), inbox([](core::Policy& policy) { policy.completer->attempts = 2; }));
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    if (status == 503) {
        proxy.wait_for_metric(postponed(1));
        proxy.store().advance(seconds(5));
    }
    proxy.wait_for_metric(undelivered(1));
    const auto tried = upstream.received().size();
    proxy.store().advance(std::chrono::hours(1));
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    CHECK(upstream.received().size() == tried);
}

TEST_CASE("under hold nothing that may have been done is sent again", "[R62]") {
    Receiver upstream({0});
    ProxyUnderTest proxy(upstream.peer.port(), inbox({}, UnknownOutcome::hold));
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    proxy.wait_for_metric(undelivered(1));
    proxy.store().advance(std::chrono::hours(1));
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    CHECK(upstream.received().size() == 1);
}

TEST_CASE("under hold what the upstream did not take is sent again", "[R61]") {
    Receiver upstream({503, 200});
    ProxyUnderTest proxy(upstream.peer.port(), inbox({}, UnknownOutcome::hold));
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    proxy.wait_for_metric(postponed(1));
    proxy.store().advance(seconds(5));
    proxy.wait_for_metric(delivered(1));
    CHECK(upstream.received().size() == 2);
}

TEST_CASE("a store that fails at any step loses no message that was acknowledged", "[R57][R72]") {
    const auto step = GENERATE(as<std::string>{}, "claim", "complete", "mark_unknown", "lookup", "take_due", "postpone",
                               "take_turn", "note_delivered");
    const auto when = GENERATE(When::before_applying, When::after_applying);
    const auto rule = GENERATE(UnknownOutcome::retry, UnknownOutcome::hold);
    INFO(step << (when == When::before_applying ? " before" : " after"));
    INFO((rule == UnknownOutcome::hold ? "hold" : "retry"));
    Receiver upstream({503, 200});
    const auto ordered = [](core::Policy& policy) { policy.order = core::OrderRule{"/id", "/at"}; };
    ProxyUnderTest proxy(upstream.peer.port(), inbox(ordered, rule));
    proxy.store().fail_next(broken(when), when, step);
    const auto message = pay("k", "{\"id\":1,\"at\":1}");
    int status = status_of(proxy.ask(message).head);
    if (step == "claim") {
        CHECK(status == 503);
        status = status_of(proxy.ask(message).head);  // as every sender does
    }
    CHECK(status == 202);
    // Leases, holds and pauses pass.
    const auto limit = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.metrics().find(delivered(1)) == std::string::npos) {
        if (std::chrono::steady_clock::now() > limit) FAIL("lost");
        proxy.store().advance(seconds(1));
        std::this_thread::yield();
    }
    CHECK(upstream.received().size() == 2);
}

TEST_CASE("under hold a message that was not taken is sent again, however long the store does not hear of it",
          "[R61][R72]") {
    const auto when = GENERATE(When::before_applying, When::after_applying);
    Gate arrived;
    Gate go;
    ScriptedPeer upstream({[&](RawSocket& proxy) {
                               proxy.read_message();
                               arrived.open();
                               go.wait();
                               proxy.send("HTTP/1.1 503 Busy\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
                               proxy.wait_end();
                           },
                           [](RawSocket& proxy) {
                               proxy.read_message();
                               proxy.send("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
                               proxy.wait_end();
                           }});
    ProxyUnderTest proxy(upstream.port(), inbox({}, UnknownOutcome::hold));
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    arrived.wait();  // marked as given up by now
    proxy.store().fail_next(broken(when), when, "postpone", 3);
    go.open();
    const auto limit = std::chrono::steady_clock::now() + seconds(20);
    while (proxy.metrics().find(delivered(1)) == std::string::npos) {
        if (std::chrono::steady_clock::now() > limit) FAIL("never sent again");
        proxy.store().advance(seconds(1));
        std::this_thread::yield();
    }
    CHECK(upstream.connections() == 2);
}

TEST_CASE("a message whose claim the store did not answer stays: its duplicates were acknowledged", "[R57]") {
    Gate go;
    Gate arrived;
    ScriptedPeer upstream([&](RawSocket& proxy) {
        proxy.read_message();
        arrived.open();
        go.wait();
        proxy.send("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        proxy.wait_end();
    });
    ProxyUnderTest proxy(upstream.port(), inbox([](core::Policy& policy) { policy.lease = milliseconds(600); }));
    CHECK(status_of(proxy.ask(pay("slow")).head) == 202);
    arrived.wait();
    proxy.store().fail_next(broken(When::after_applying), When::after_applying, "claim");
    CHECK(status_of(proxy.ask(pay("k")).head) == 503);
    CHECK(status_of(proxy.ask(pay("k")).head) == 202);
    // The slow one is renewed every fifth of a second: time enough to let go of a claim that nobody answered for.
    const auto limit = std::chrono::steady_clock::now() + seconds(20);
    const auto before = proxy.store().tried("renew");
    while (proxy.store().tried("renew") < before + 3 && std::chrono::steady_clock::now() < limit)
        std::this_thread::yield();
    CHECK(proxy.store().records() == 2);
    go.open();
    proxy.store().advance(seconds(60));
    proxy.wait_for_metric(delivered(2));
}

TEST_CASE("a message whose route is gone is looked at ten times before it is given up, however often it was tried",
          "[R57]") {
    Receiver upstream({200});
    ProxyUnderTest proxy(upstream.peer.port(), inbox());
    auto request = std::make_shared<store::StoredRequest>();
    request->after = milliseconds(0);
    request->acknowledged = true;
    store::Claim claim;
    claim.id.fill(1);
    claim.route = "gone";
    claim.request = std::move(request);
    store::Batch batch;
    batch.emplace_back(std::move(claim));
    boost::asio::io_context io;
    const auto backend = proxy.store().connect(io.get_executor());
    test::run(io, backend->apply(std::move(batch)));

    const auto counted = [](std::string_view result, int count) {
        return "oncegate_deliveries_total{result=\"" + std::string(result) + "\",route=\"gone\"} " +
               std::to_string(count);
    };
    for (int look = 1; look < 10; ++look) {
        proxy.wait_for_metric(counted("rescheduled", look));
        CHECK(proxy.metrics().find(counted("undelivered", 0)) != std::string::npos);
        proxy.store().advance(seconds(60));
    }
    proxy.wait_for_metric(counted("undelivered", 1));
    CHECK(upstream.received().empty());
}

TEST_CASE("a message too large to be kept is refused", "[R131]") {
    Receiver upstream({200});
    ProxyUnderTest proxy(upstream.peer.port(), inbox());
    const std::string body((8U << 20) + 1, 'x');
    const auto answer = proxy.ask(pay("k", body));
    CHECK(status_of(answer.head) == 413);
    CHECK(answer.body.find("#body-too-large") != std::string::npos);
    CHECK(proxy.store().records() == 0);
}

TEST_CASE("an oversized message gets 413 even while its key is in flight") {
    const test::SilentPort upstream;
    ProxyUnderTest proxy(upstream.port(), inbox());
    REQUIRE(status_of(proxy.ask(pay("k")).head) == 202);
    CHECK(status_of(proxy.ask(pay("k", std::string((8U << 20) + 1, 'x'))).head) == 413);
}

TEST_CASE("messages about one thing come one at a time and never after a newer one") {
    constexpr int messages = 40;
    constexpr int entities = 3;
    std::atomic<int> at_once = 0;
    std::atomic<bool> collided = false;
    std::mutex mutex;
    std::vector<std::vector<int>> seen(entities);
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
                seen[static_cast<std::size_t>(entity)].push_back(sequence);
            }
            if (entity == 0 && ++at_once > 1) collided = true;
            std::this_thread::yield();
            if (entity == 0) --at_once;
            proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
        }
    });
    ProxyUnderTest proxy(upstream.port(), inbox([](core::Policy& policy) {
                             policy.order = core::OrderRule{"/id", "/at"};
                         }));
    for (int n = 0; n < messages; ++n) {
        const int shuffled = n * 17 % messages;
        for (int entity = 0; entity < entities; ++entity) {
            const auto body = "{\"id\":" + std::to_string(entity) + ",\"at\":" + std::to_string(shuffled) + "}";
            CHECK(status_of(proxy.ask(pay(std::to_string(entity) + "-" + std::to_string(n), body)).head) == 202);
        }
    }
    const auto count = [&](const char* result) {
        const auto text = proxy.metrics();
        const std::string line = "oncegate_deliveries_total{result=\"" + std::string(result) + "\",route=\"pay\"} ";
        return std::stoi(text.substr(text.find(line) + line.size()));
    };
    const auto limit = std::chrono::steady_clock::now() + seconds(20);
    while (count("delivered") + count("superseded") < messages * entities) {
        if (std::chrono::steady_clock::now() > limit) FAIL("not all came to an end");
        std::this_thread::yield();
    }
    CHECK_FALSE(collided);
    const std::lock_guard lock(mutex);
    for (const auto& one : seen) {
        CHECK(std::is_sorted(one.begin(), one.end()));
        CHECK(one.back() == messages - 1);
    }
}

}  // namespace delivery_inbox_test
