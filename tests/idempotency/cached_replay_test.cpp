// Replays from memory are what replays from the store are: the same bytes, the same refusals, the same end, and silence
// when the store has been out of reach for longer than store.cache.max_age.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"
#include "support/run.hpp"

namespace cached_replay_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::has_line;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_of;
using Clock = std::chrono::steady_clock;

namespace {

struct CountingUpstream {
    std::atomic<int> executions = 0;
    ScriptedPeer peer{[this](RawSocket& proxy) {
        for (;;) {
            try {
                proxy.read_message();
            } catch (const test::PeerFailure&) {
                return;
            }
            const auto number = std::to_string(++executions);
            proxy.send(
                "HTTP/1.1 201 Created\r\nX-Run: " + number +
                "\r\nset-cookie: a=1\r\nSet-Cookie: b=2\r\nDate: Sun, 06 Nov 1994 08:49:37 GMT\r\nContent-Length: "
                "4\r\n\r\npaid");
        }
    }};
};

ProxyUnderTest::Adjust remembering(std::chrono::milliseconds max_age, const ProxyUnderTest::Adjust& more = {}) {
    return [=](config::Config& config) {
        config.store.cache.bytes = 1U << 20;
        config.store.cache.max_age = max_age;
        if (more) more(config);
    };
}

/// Asks until the answer is replayed without the store having been asked for it.
RawSocket::Message replayed_from_memory(ProxyUnderTest& proxy, std::string_view request) {
    const auto limit = Clock::now() + 20s;
    while (Clock::now() < limit) {
        const auto claims = proxy.store().tried("claim");
        auto answer = proxy.ask(request);
        if (proxy.store().tried("claim") == claims) return answer;
    }
    FAIL("memory never answered");
    return {};
}

/// As another replica of the same store: every record there is.
void withdraw_elsewhere(ProxyUnderTest& proxy) {
    boost::asio::io_context io;
    const auto backend = proxy.store().connect(io.get_executor());
    for (const auto& id : proxy.store().ids()) {
        store::Batch batch;
        batch.emplace_back(store::Delete{id, "test"});
        test::run(io, backend->apply(std::move(batch)));
    }
}

}  // namespace

TEST_CASE("a replay from memory is a replay from the store byte for byte", "[R84][R85]") {
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), remembering(10s));
    proxy.ask(pay("k"));
    const auto from_store = proxy.ask(pay("k"));
    const auto from_memory = replayed_from_memory(proxy, pay("k"));
    CHECK(from_memory.head == from_store.head);
    CHECK(from_memory.body == from_store.body);
    CHECK(has_line(from_memory.head, "Idempotent-Replayed: true"));
    CHECK(has_line(from_memory.head, "X-Run: 1"));
    CHECK(upstream.executions == 1);
    const auto metrics = proxy.metrics();
    CHECK(metrics.find("oncegate_cache_records 1") != std::string::npos);
    CHECK(metrics.find("oncegate_cache_requests_total{result=\"hit\"}") != std::string::npos);
    CHECK(metrics.find("oncegate_cache_requests_total{result=\"hit\"} 0") == std::string::npos);
    CHECK(metrics.find("outcome=\"replayed\",route=\"pay\"") != std::string::npos);
}

TEST_CASE("another request with the key is refused from memory as from the store", "[R41]") {
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), remembering(10s));
    proxy.ask(pay("k"));
    const auto from_store = proxy.ask(pay("k", "{\"another\":1}"));
    replayed_from_memory(proxy, pay("k"));
    const auto from_memory = replayed_from_memory(proxy, pay("k", "{\"another\":1}"));
    CHECK(status_of(from_memory.head) == 422);
    CHECK(from_memory.body == from_store.body);
    CHECK(from_memory.body.find("#key-reused") != std::string::npos);
    CHECK(upstream.executions == 1);
}

TEST_CASE("an answer that is not kept is refused from memory as from the store") {
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), remembering(10s, [](config::Config& config) {
                             config.routes[0].policy->record.body_limit = 3;
                         }));
    CHECK(status_of(proxy.ask(pay("k")).head) == 201);
    const auto from_store = proxy.ask(pay("k"));
    const auto from_memory = replayed_from_memory(proxy, pay("k"));
    CHECK(status_of(from_memory.head) == 409);
    CHECK(from_memory.body == from_store.body);
    CHECK(from_memory.body.find("#not-replayable") != std::string::npos);
    CHECK(upstream.executions == 1);
}

TEST_CASE("shadow mode forwards what memory would have replayed") {
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), remembering(10s, [](config::Config& config) {
                             config.routes[0].policy->mode = core::Mode::shadow;
                         }));
    proxy.ask(pay("k"));
    proxy.ask(pay("k"));
    const auto answer = replayed_from_memory(proxy, pay("k"));
    CHECK_FALSE(has_line(answer.head, "Idempotent-Replayed: true"));
    CHECK(status_of(answer.head) == 201);
    CHECK(proxy.metrics().find("oncegate_shadow_total{route=\"pay\",would_be=\"replayed\"} 0") == std::string::npos);
}

TEST_CASE("memory does not keep a key beyond its life", "[R105][R106]") {
    const auto after = GENERATE(core::AfterTtl::execute, core::AfterTtl::reject);
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), remembering(10s, [&](config::Config& config) {
                             config.routes[0].policy->ttl = 2s;
                             config.routes[0].policy->after_ttl = after;
                             config.routes[0].policy->tombstone = 1h;
                         }));
    proxy.ask(pay("k"));
    replayed_from_memory(proxy, pay("k"));
    const auto began = Clock::now();  // the record was read before, by a clock that stood still until now
    proxy.store().advance(2s);  // the store's clock is moved by hand: from now on it says that the key is past its ttl
    const auto limit = Clock::now() + 20s;
    RawSocket::Message answer;
    do {
        const bool late = Clock::now() >= began + 2s;
        answer = proxy.ask(pay("k"));
        if (late) CHECK_FALSE(has_line(answer.head, "X-Run: 1"));
    } while (has_line(answer.head, "X-Run: 1") && Clock::now() < limit);
    if (after == core::AfterTtl::execute) CHECK(has_line(answer.head, "X-Run: 2"));
    if (after == core::AfterTtl::reject) CHECK(status_of(answer.head) == 412);
}

TEST_CASE("with the store down memory answers within max_age and never later", "[R70]") {
    constexpr auto max_age = 300ms;
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), remembering(max_age));
    proxy.ask(pay("k"));
    replayed_from_memory(proxy, pay("k"));
    proxy.store().fail_always(
        {store::StoreError::Kind::unreachable, store::StoreError::Certainty::not_applied, "the test says so"});
    const auto down = Clock::now();
    const auto limit = down + 20s;
    RawSocket::Message answer;
    do {
        const bool late = Clock::now() >= down + max_age;
        answer = proxy.ask(pay("k"));
        if (late) CHECK(status_of(answer.head) == 503);
    } while (status_of(answer.head) != 503 && Clock::now() < limit);
    CHECK(answer.body.find("#store-unavailable") != std::string::npos);
    CHECK(status_of(proxy.ask(pay("k")).head) == 503);
    proxy.store().recover();
    CHECK(has_line(replayed_from_memory(proxy, pay("k")).head, "X-Run: 1"));
    CHECK(upstream.executions == 1);
}

TEST_CASE("a record that another replica withdrew is executed anew within max_age") {
    constexpr auto max_age = 300ms;
    CountingUpstream upstream;
    ProxyUnderTest proxy(upstream.peer.port(), remembering(max_age));
    proxy.ask(pay("k"));
    replayed_from_memory(proxy, pay("k"));
    withdraw_elsewhere(proxy);
    const auto withdrawn = Clock::now();
    const auto limit = withdrawn + 20s;
    RawSocket::Message answer;
    do {
        const bool late = Clock::now() >= withdrawn + max_age;
        answer = proxy.ask(pay("k"));
        if (late) CHECK_FALSE(has_line(answer.head, "X-Run: 1"));
    } while (has_line(answer.head, "X-Run: 1") && Clock::now() < limit);
    CHECK(has_line(answer.head, "X-Run: 2"));
    CHECK_FALSE(has_line(answer.head, "Idempotent-Replayed: true"));
}

}  // namespace cached_replay_test
