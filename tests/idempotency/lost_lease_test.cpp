// A request must not be sent after its lease has expired, because another attempt may have taken over the key.

#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace lost_lease_test {

using namespace oncegate;
using test::Gate;
using test::MemoryDatabase;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

TEST_CASE("a request is not sent if its lease expires while it waits for a connection") {
    Gate arrived;
    Gate resume;
    std::atomic<int> executions = 0;
    ScriptedPeer upstream({[&](RawSocket& proxy) {
                               proxy.read_head();
                               arrived.open();
                               resume.wait();
                               proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
                               proxy.close();
                           },
                           [&](RawSocket& proxy) {
                               try {
                                   proxy.read_message();
                               } catch (const test::PeerFailure&) {
                                   return;  // The proxy closed the connection without sending a request.
                               }
                               ++executions;
                               proxy.send("HTTP/1.1 201 Created\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
                               proxy.close();
                           }});
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        config.routes[0].policy->lease = std::chrono::milliseconds(100);
        config.upstreams[0].max_connections = 1;
        config.upstreams[0].timeouts.connect = std::chrono::seconds(30);
    });
    auto blocker = proxy.connect();
    blocker.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    arrived.wait();

    store::StoreError error;
    error.certainty = store::StoreError::Certainty::not_applied;
    proxy.store().fail_next(error, MemoryDatabase::When::before_applying, "renew", 1'000'000);
    auto owner = proxy.connect();
    owner.send(pay("k"));
    // A failed renewal is retried after a tenth of the lease, so the lease has expired after 15 failures.
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    while (proxy.store().call_count("renew") < 15) {
        if (std::chrono::steady_clock::now() > deadline) FAIL("timed out waiting for lease renewals");
        std::this_thread::yield();
    }
    resume.open();

    const auto response = owner.read_message();
    CHECK(status_code(response.head) == 503);
    CHECK(test::has_line(response.head, "Retry-After: 1"));
    CHECK(executions == 0);
    CHECK(proxy.store().records() == 0);  // The key was released because the request was not sent.
}

}  // namespace lost_lease_test
