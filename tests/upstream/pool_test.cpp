#include "upstream/pool.hpp"

#include <array>
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/post.hpp>
#include <string>

#include "async/task.hpp"
#include "support/catch.hpp"
#include "support/net/fake_dns.hpp"
#include "support/net/ping_peer.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/run.hpp"

namespace pool_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using test::FakeDns;
using test::Gate;
using test::loopback_upstream;
using test::ping;
using test::RawSocket;
using test::RefusingPort;
using test::run;
using test::ScriptedPeer;
using test::serve_pings;
using test::SilentPort;
using upstream::AcquireError;
using upstream::Pool;
using upstream::PooledConnection;

namespace {

using AcquireResult = Result<PooledConnection, AcquireError>;

/// A cancellable Pool::acquire() call that runs in the background.
struct PendingAcquire {
    PendingAcquire(asio::io_context& io, Pool& pool) {
        asio::co_spawn(io, acquire(pool),
                       asio::bind_cancellation_slot(stop.slot(), [this](const std::exception_ptr& error) {
                           cancelled = error != nullptr;
                           finished = true;
                       }));
    }
    Task<void> acquire(Pool& pool) {
        started = true;
        result.emplace(co_await pool.acquire());
    }

    /// Cancels the call from within the event loop, as production code does.
    void cancel(asio::io_context& io) {
        bool signaled = false;
        asio::post(io, [&] {
            if (!finished) stop.emit(asio::cancellation_type::terminal);
            signaled = true;
        });
        test::run_until(io, [&] { return signaled && finished; });
    }

    asio::cancellation_signal stop;
    std::optional<AcquireResult> result;
    bool started = false;
    bool finished = false;
    bool cancelled = false;
};

}  // namespace

TEST_CASE("a connection returned to the pool is reused, and its next request starts as not yet sent") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({peer.port()}));
    {
        auto first = run(io, pool.acquire());
        REQUIRE(first.has_value());
        CHECK_FALSE(first->reused());
        CHECK(first->request().send_state() == http::SendState::not_sent);
        CHECK(run(io, ping(*first)) == "pong");
        CHECK(first->request().send_state() == http::SendState::maybe_processed);
        CHECK(pool.in_use() == 1);
        std::move(*first).release();
    }
    CHECK(pool.in_use() == 0);
    CHECK(pool.idle() == 1);
    auto second = run(io, pool.acquire());
    REQUIRE(second.has_value());
    CHECK(second->reused());
    CHECK(second->request().send_state() == http::SendState::not_sent);
    CHECK(run(io, ping(*second)) == "pong");
    CHECK(peer.connections() == 1);
}

TEST_CASE("a connection that is destroyed without being released is closed") {
    Gate disconnected;
    RawSocket::End end{};
    ScriptedPeer peer([&](RawSocket& client) {
        end = client.wait_end();
        disconnected.open();
    });
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({peer.port()}));
    REQUIRE(run(io, pool.acquire()).has_value());
    disconnected.wait();
    CHECK(end == RawSocket::End::closed);
    CHECK(pool.in_use() == 0);
    CHECK(pool.idle() == 0);
    peer.finish();
}

TEST_CASE("an idle connection that the upstream closed, reset or wrote to is never used") {
    const std::string action = GENERATE("close", "reset", "late bytes");
    Gate idle;
    Gate action_done;
    ScriptedPeer peer({[&](RawSocket& client) {
                           client.expect("ping");
                           client.send("pong");
                           idle.wait();
                           if (action == "late bytes") client.send("HTTP/1.1 408 Request Timeout\r\n\r\n");
                           if (action == "reset") client.reset();
                           if (action == "close") client.half_close();
                           action_done.open();
                           if (action != "reset") client.wait_end();
                       },
                       serve_pings});
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({peer.port()}));
    {
        auto first = run(io, pool.acquire());
        REQUIRE(first.has_value());
        run(io, ping(*first));
        std::move(*first).release();
    }
    idle.open();
    action_done.wait();
    auto second = run(io, pool.acquire());
    REQUIRE(second.has_value());
    CHECK_FALSE(second->reused());
    CHECK(run(io, ping(*second)) == "pong");
    CHECK(pool.idle() == 0);
}

TEST_CASE("a connection with extra bytes after the response is not pooled") {
    ScriptedPeer peer([](RawSocket& client) {
        client.expect("ping");
        client.send("pong and more");
        client.wait_end();
    });
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({peer.port()}));
    auto acquired = run(io, pool.acquire());
    REQUIRE(acquired.has_value());
    const std::string text = "ping";
    const std::array<asio::const_buffer, 1> buffers{asio::buffer(text)};
    run(io, acquired->connection().stream().write(buffers));
    while (acquired->connection().buffered().size() < 13) run(io, acquired->connection().fill(100));
    acquired->connection().consume(4);
    std::move(*acquired).release();
    CHECK(pool.idle() == 0);
    CHECK(pool.in_use() == 0);
}

TEST_CASE("the most recently released connection is reused first") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({peer.port()}));
    auto first = run(io, pool.acquire());
    auto second = run(io, pool.acquire());
    REQUIRE(first.has_value());
    REQUIRE(second.has_value());
    const net::Stream* newest = &second->connection().stream();
    std::move(*first).release();
    std::move(*second).release();
    CHECK(pool.idle() == 2);
    const auto third = run(io, pool.acquire());
    REQUIRE(third.has_value());
    CHECK(&const_cast<PooledConnection&>(*third).connection().stream() == newest);
}

TEST_CASE("try_acquire returns an idle connection synchronously") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    upstream::PoolOptions options = loopback_upstream({peer.port()});
    options.max_connections = 2;
    Pool pool(io.get_executor(), options);
    CHECK_FALSE(pool.try_acquire().has_value());
    auto first = run(io, pool.acquire());
    auto second = run(io, pool.acquire());
    REQUIRE(first.has_value());
    REQUIRE(second.has_value());
    CHECK_FALSE(pool.try_acquire().has_value());
    run(io, ping(*first));
    std::move(*first).release();
    {
        auto reused = pool.try_acquire();
        REQUIRE(reused.has_value());
        CHECK(reused->reused());
        CHECK(reused->request().send_state() == http::SendState::not_sent);
        CHECK(pool.in_use() == 2);
        CHECK(pool.idle() == 0);
        CHECK(run(io, ping(*reused)) == "pong");
        CHECK(reused->request().send_state() == http::SendState::maybe_processed);
    }
    CHECK(pool.in_use() == 1);
    CHECK_FALSE(pool.try_acquire().has_value());
}

TEST_CASE("the server's keep-alive timeout limits how long a connection is pooled") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({peer.port()}));
    const auto acquire_and_release = [&](std::optional<std::chrono::seconds> server_timeout) {
        auto acquired = run(io, pool.acquire());
        REQUIRE(acquired.has_value());
        std::move(*acquired).release(server_timeout);
    };
    for (const auto server_timeout : {1s, 0s, -5s, std::chrono::seconds::min()}) {
        acquire_and_release(server_timeout);
        CHECK(pool.idle() == 0);
    }
    acquire_and_release(std::chrono::seconds::max());
    CHECK(pool.idle() == 1);
    acquire_and_release(std::nullopt);
    CHECK(pool.idle() == 1);
    // The expiry timer is set for one minute and must be rescheduled.
    acquire_and_release(2s);
    CHECK(pool.idle() == 1);
    test::run_until(io, [&] { return pool.idle() == 0; });
}

TEST_CASE("servers are selected in round-robin order") {
    ScriptedPeer a(serve_pings);
    ScriptedPeer b(serve_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({a.port(), b.port()}));
    std::vector<std::uint16_t> served;
    for (int i = 0; i < 4; ++i) {
        auto acquired = run(io, pool.acquire());
        REQUIRE(acquired.has_value());
        served.push_back(acquired->server().port);
        CHECK(run(io, ping(*acquired)) == "pong");
        std::move(*acquired).release();
    }
    CHECK(served == std::vector<std::uint16_t>{a.port(), b.port(), a.port(), b.port()});
    CHECK(a.connections() == 1);
    CHECK(b.connections() == 1);
}

TEST_CASE("the next server is tried after a refused connection") {
    const RefusingPort refusing;
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({refusing.port(), peer.port()}));
    for (int i = 0; i < 4; ++i) {
        auto acquired = run(io, pool.acquire());
        REQUIRE(acquired.has_value());
        CHECK(acquired->server().port == peer.port());
        std::move(*acquired).release();
    }
}

TEST_CASE("if all servers fail, acquire() reports the cause and frees its slot in the connection pool") {
    asio::io_context io;
    const RefusingPort first;
    const RefusingPort second;
    Pool refusing(io.get_executor(), loopback_upstream({first.port(), second.port()}));
    const auto refused = run(io, refusing.acquire());
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().kind == AcquireError::Kind::refused);
    CHECK(refusing.in_use() == 0);

    upstream::PoolOptions options = loopback_upstream({});
    FakeDns empty_dns(io);
    options.servers.push_back({"app.test", 80, "app.test", {}, {}});
    options.lookup = empty_dns.lookup();
    Pool unresolved(io.get_executor(), options);
    const auto dns_result = run(io, unresolved.acquire());
    REQUIRE_FALSE(dns_result.has_value());
    CHECK(dns_result.error().kind == AcquireError::Kind::unresolved);
    CHECK(dns_result.error().text.find("app.test: cannot resolve the host name: ") == 0);
    CHECK(unresolved.in_use() == 0);
}

TEST_CASE("the next server is tried after a connect timeout") {
    const SilentPort silent;
    asio::io_context io;
    upstream::PoolOptions one_server = loopback_upstream({silent.port()});
    one_server.connect = 50ms;
    Pool pool(io.get_executor(), one_server);
    const auto timed_out = run(io, pool.acquire());
    REQUIRE_FALSE(timed_out.has_value());
    CHECK(timed_out.error().kind == AcquireError::Kind::timed_out);
    CHECK(pool.in_use() == 0);

    ScriptedPeer peer(serve_pings);
    upstream::PoolOptions two_servers = loopback_upstream({silent.port(), peer.port()});
    two_servers.connect = 50ms;
    Pool second(io.get_executor(), two_servers);
    const auto acquired = run(io, second.acquire());
    REQUIRE(acquired.has_value());
    CHECK(acquired->server().port == peer.port());
}

TEST_CASE("calls to acquire() wait in arrival order while all pooled connections are in use") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    upstream::PoolOptions options = loopback_upstream({peer.port()});
    options.max_connections = 1;
    Pool pool(io.get_executor(), options);
    std::optional<AcquireResult> held(run(io, pool.acquire()));
    REQUIRE(held->has_value());

    PendingAcquire first(io, pool);
    PendingAcquire second(io, pool);
    io.poll();
    CHECK_FALSE(first.finished);
    std::move(**held).release();
    test::run_until(io, [&] { return first.finished; });
    io.poll();
    CHECK_FALSE(second.finished);
    REQUIRE(first.result->has_value());
    CHECK((*first.result)->reused());
    CHECK(pool.in_use() == 1);

    first.result.reset();  // Closes the connection instead of releasing it.
    test::run_until(io, [&] { return second.finished; });
    REQUIRE(second.result->has_value());
    CHECK_FALSE((*second.result)->reused());
    CHECK(run(io, ping(**second.result)) == "pong");
    CHECK(peer.connections() == 2);
    CHECK(pool.in_use() == 1);
}

TEST_CASE("acquire() reports an exhausted pool if no connection becomes available in time") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    upstream::PoolOptions options = loopback_upstream({peer.port()});
    options.max_connections = 1;
    options.connect = 20ms;
    Pool pool(io.get_executor(), options);
    const auto held = run(io, pool.acquire());
    REQUIRE(held.has_value());
    const auto result = run(io, pool.acquire());
    REQUIRE_FALSE(result.has_value());
    CHECK(result.error().kind == AcquireError::Kind::exhausted);
    CHECK(pool.in_use() == 1);
}

TEST_CASE("an idle connection to another server is closed to stay within max_connections") {
    ScriptedPeer a(serve_pings);
    ScriptedPeer b(serve_pings);
    asio::io_context io;
    upstream::PoolOptions options = loopback_upstream({a.port(), b.port()});
    options.max_connections = 1;
    Pool pool(io.get_executor(), options);
    for (int i = 0; i < 4; ++i) {
        auto acquired = run(io, pool.acquire());
        REQUIRE(acquired.has_value());
        CHECK(run(io, ping(*acquired)) == "pong");
        std::move(*acquired).release();
        CHECK(pool.idle() == 1);
    }
    CHECK(a.connections() == 2);
    CHECK(b.connections() == 2);
}

TEST_CASE("cancelling acquire() at any point does not leak a slot in the connection pool") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    upstream::PoolOptions options = loopback_upstream({peer.port()});
    options.max_connections = 1;
    Pool pool(io.get_executor(), options);

    // Cancel at each step of establishing a connection.
    for (int steps = 0; steps < 8; ++steps) {
        PendingAcquire pending(io, pool);
        test::run_until(io, [&] { return pending.started; });
        for (int step = 0; step < steps; ++step) io.poll_one();
        pending.cancel(io);
        pending.result.reset();
        CHECK(pool.in_use() == 0);
    }

    // Cancel a queued call, both before and just after it is granted a permit.
    for (const bool granted : {false, true}) {
        std::optional<AcquireResult> held(run(io, pool.acquire()));
        REQUIRE(held->has_value());
        PendingAcquire waiting(io, pool);
        PendingAcquire next(io, pool);
        io.restart();
        io.poll();
        if (granted) held.reset();
        waiting.cancel(io);
        CHECK((waiting.cancelled || !waiting.result->has_value()));
        held.reset();
        test::run_until(io, [&] { return next.finished; });
        REQUIRE(next.result->has_value());
        CHECK(pool.in_use() == 1);
        next.result.reset();
        CHECK(pool.in_use() == 0);
    }
}

TEST_CASE("an idle connection is closed in the background when its timeout expires") {
    Gate disconnected;
    auto end = RawSocket::End();  // Checked on the main thread, because Catch assertions are not thread-safe.
    ScriptedPeer peer([&](RawSocket& client) {
        end = client.wait_end();
        disconnected.open();
    });
    asio::io_context io;
    upstream::PoolOptions options = loopback_upstream({peer.port()});
    options.idle = 20ms;
    Pool pool(io.get_executor(), options);
    {
        auto acquired = run(io, pool.acquire());
        REQUIRE(acquired.has_value());
        std::move(*acquired).release();
    }
    CHECK(pool.idle() == 1);
    test::run_until(io, [&] { return pool.idle() == 0; });
    disconnected.wait();
    peer.finish();
    CHECK(end == RawSocket::End::closed);
}

TEST_CASE("shut_down closes idle connections immediately and active connections on release") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({peer.port()}));
    auto idle = run(io, pool.acquire());
    auto busy = run(io, pool.acquire());
    REQUIRE(idle.has_value());
    REQUIRE(busy.has_value());
    std::move(*idle).release();
    CHECK(pool.idle() == 1);
    pool.shut_down();
    CHECK(pool.idle() == 0);
    CHECK(run(io, ping(*busy)) == "pong");
    std::move(*busy).release();
    CHECK(pool.idle() == 0);
    CHECK(pool.in_use() == 0);
    // run() returns only if the pool has no pending operations.
    io.restart();
    io.run();
}

TEST_CASE("move-assigning a pooled connection closes the connection that it replaces") {
    ScriptedPeer peer(serve_pings);
    asio::io_context io;
    Pool pool(io.get_executor(), loopback_upstream({peer.port()}));
    auto first = run(io, pool.acquire());
    {
        auto second = run(io, pool.acquire());
        REQUIRE(first.has_value());
        REQUIRE(second.has_value());
        CHECK(pool.in_use() == 2);
        *first = std::move(*second);
    }
    CHECK(pool.in_use() == 1);
    CHECK(run(io, ping(*first)) == "pong");
}

}  // namespace pool_test
