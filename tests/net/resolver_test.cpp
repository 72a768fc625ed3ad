#include "net/resolver.hpp"

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/error.hpp>

#include "async/task.hpp"
#include "support/catch.hpp"
#include "support/net/fake_dns.hpp"
#include "support/run.hpp"

namespace resolver_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using net::Resolver;
using test::FakeDns;
using test::run;

namespace {

std::string text(const Result<Resolver::Addresses, error_code>& result) {
    if (!result.has_value()) return result.error() == asio::error::timed_out ? "timed out" : "failed";
    std::string text;
    for (const auto& address : *result) text += (text.empty() ? "" : " ") + address.to_string();
    return text;
}

}  // namespace

TEST_CASE("an IP literal is resolved without a lookup") {
    asio::io_context io;
    FakeDns dns(io);
    Resolver resolver(io.get_executor(), 5s, dns.lookup());
    CHECK(text(run(io, resolver.resolve("127.0.0.1", 0ms))) == "127.0.0.1");
    CHECK(text(run(io, resolver.resolve("::1", 0ms))) == "::1");
    CHECK(dns.lookup_count() == 0);
}

TEST_CASE("the system resolver is used by default") {
    asio::io_context io;
    Resolver resolver(io.get_executor());
    const auto result = run(io, resolver.resolve("localhost", 10s));
    REQUIRE(result.has_value());
    CHECK(result->at(0).is_loopback());
}

TEST_CASE("a DNS result is cached until its TTL expires") {
    asio::io_context io;
    FakeDns dns(io, {"127.0.0.1"});
    Resolver cached(io.get_executor(), 1h, dns.lookup());
    CHECK(text(run(io, cached.resolve("app", 10s))) == "127.0.0.1");
    CHECK(text(run(io, cached.resolve("app", 0ms))) == "127.0.0.1");
    CHECK(dns.lookup_count() == 1);

    Resolver uncached(io.get_executor(), 0ms, dns.lookup());
    CHECK(text(run(io, uncached.resolve("app", 10s))) == "127.0.0.1");
    dns.set_addresses({"127.0.0.2"});
    CHECK(text(run(io, uncached.resolve("app", 10s))) == "127.0.0.2");
}

TEST_CASE("a lookup that cannot be started fails like any other lookup and is tried again") {
    asio::io_context io;
    FakeDns dns(io, {"127.0.0.1"});
    bool can_start = false;
    Resolver resolver(io.get_executor(), 0ms, [&](const std::string& host, Resolver::Callback callback) {
        if (!can_start) throw std::bad_alloc();
        dns.lookup()(host, std::move(callback));
    });
    const auto resolve = [&] { return text(run(io, resolver.resolve("app", 5s))); };
    CHECK(resolve() == "failed");
    can_start = true;
    CHECK(resolve() == "127.0.0.1");

    can_start = false;
    dns.set_addresses({"127.0.0.2"});
    CHECK(resolve() == "127.0.0.1");
    can_start = true;
    CHECK(resolve() == "127.0.0.2");
}

TEST_CASE("concurrent requests for a name share one lookup") {
    asio::io_context io;
    FakeDns dns(io, {"127.0.0.1"});
    Resolver resolver(io.get_executor(), 5s, dns.lookup());
    int resolved = 0;
    const auto resolve = [&]() -> Task<void> {
        const auto result = co_await resolver.resolve("app", 10s);
        if (result.has_value()) ++resolved;
    };
    std::exception_ptr exception;
    for (int i = 0; i < 5; ++i)
        asio::co_spawn(io, resolve(), [&](const std::exception_ptr& error) { exception = error; });
    test::run_until(io, [&] { return resolved == 5; });
    CHECK_FALSE(exception);
    CHECK(dns.lookup_count() == 1);
}

TEST_CASE("a lookup continues after a timeout and serves the next caller") {
    asio::io_context io;
    FakeDns dns(io, {"127.0.0.1"});
    dns.pause();
    Resolver resolver(io.get_executor(), 1h, dns.lookup());
    CHECK(text(run(io, resolver.resolve("app", 0ms))) == "timed out");
    dns.resume();
    CHECK(text(run(io, resolver.resolve("app", 10s))) == "127.0.0.1");
    CHECK(dns.lookup_count() == 1);
}

TEST_CASE("a resolver can be destroyed during a lookup") {
    asio::io_context io;
    {
        Resolver resolver(io.get_executor());
        const auto result = run(io, resolver.resolve("localhost", 0ms));
        static_cast<void>(result);
    }
    io.restart();
    io.run();
}

TEST_CASE("duplicate and IPv4-mapped addresses are deduplicated") {
    asio::io_context io;
    FakeDns dns(io, {"127.0.0.1", "::ffff:127.0.0.1", "127.0.0.1"});
    Resolver resolver(io.get_executor(), 1h, dns.lookup());
    CHECK(text(run(io, resolver.resolve("app", 10s))) == "127.0.0.1");
}

TEST_CASE("a stale result is used if a lookup fails or times out") {
    asio::io_context io;
    FakeDns dns(io, {"127.0.0.1"});
    Resolver resolver(io.get_executor(), 0ms, dns.lookup());
    run(io, resolver.resolve("app", 10s));

    dns.set_addresses({});
    CHECK(text(run(io, resolver.resolve("app", 10s))) == "127.0.0.1");
    dns.pause();
    CHECK(text(run(io, resolver.resolve("app", 20ms))) == "127.0.0.1");

    Resolver fresh(io.get_executor(), 0ms, dns.lookup());
    dns.resume();
    CHECK(text(run(io, fresh.resolve("app", 10s))) == "failed");
}

}  // namespace resolver_test
