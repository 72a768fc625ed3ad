#include <fmt/format.h>
#include <stdexcept>
#include <thread>
#include "support/catch.hpp"
#include "support/net/full_stream.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"
#include "support/run.hpp"

namespace accounting_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::pay;
using test::ProxyUnderTest;
using test::RawSocket;
using test::ScriptedPeer;
using test::status_code;

namespace {

constexpr std::string_view created = "HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
constexpr std::string_view get = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";

ScriptedPeer::Script respond_with(std::string_view response) {
    return [response](RawSocket& socket) {
        socket.read_message();
        socket.send(response);
    };
}

void never_respond(RawSocket& socket) { socket.wait_end(); }

bool reaches(const ProxyUnderTest& proxy, async::Resource resource, std::uint64_t value) {
    const auto& budget = proxy.process().budget;
    const auto deadline = std::chrono::steady_clock::now() + test::test_timeout;
    while (budget.total(resource) != value && std::chrono::steady_clock::now() < deadline) std::this_thread::yield();
    return budget.total(resource) == value;
}

enum class Path { keyed, passthrough, buffered_passthrough };

/// Sends one request and returns the count of the upstream duration histogram after the request has ended.
int observations(Path path, std::uint16_t upstream, std::chrono::milliseconds timeout = 20s) {
    ProxyUnderTest proxy(upstream, [&](config::Config& config) {
        config.routes[0].policy->store_down = core::StoreDown::pass;
        if (path == Path::passthrough) config.routes[0].policy->mode = core::Mode::off;
        config.upstreams[0].timeouts.response = timeout;
    });
    if (path == Path::buffered_passthrough) proxy.store().fail_always({});
    auto client = proxy.connect();
    client.send(
        "POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}");
    client.wait_end();
    REQUIRE(reaches(proxy, async::Resource::requests, 0));
    proxy.wait_for_metric(
        fmt::format("oncegate_unrecorded_total{{route=\"pay\"}} {:d}", path == Path::buffered_passthrough));
    constexpr std::string_view name = "oncegate_upstream_duration_seconds_count{upstream=\"target\"} ";
    const auto metrics = proxy.metrics();
    return std::stoi(metrics.substr(metrics.find(name)).substr(name.size()));
}

constexpr bool never_full = false;

/// Makes the request handler throw when it reads the client's address. The first read admits the connection.
class ThrowingStream final : public test::FullStream {
 public:
    explicit ThrowingStream(std::unique_ptr<net::Stream> stream) : FullStream(std::move(stream), never_full) {}
    const std::string& peer_address() const override {
        if (std::exchange(is_admitted_, true)) throw std::runtime_error("injected failure");
        return FullStream::peer_address();
    }

 private:
    mutable bool is_admitted_ = false;
};

void wait_for_connections(const ProxyUnderTest& proxy, std::string_view side, int count) {
    proxy.wait_for_metric(fmt::format("oncegate_connections{{side=\"{}\"}} {}", side, count));
}

constexpr std::size_t mib = 1U << 20;

void small_spool(config::Config& config) { config.server.limits.request_body = config.server.limits.spool = 5 * mib; }

}  // namespace

TEST_CASE("the upstream duration histogram has one sample per request that got a response head") {
    const auto path = GENERATE(Path::keyed, Path::passthrough, Path::buffered_passthrough);
    const auto response =
        GENERATE(as<std::string_view>(), created, "HTTP/1.1 503 Unavailable\r\nContent-Length: 0\r\n\r\n",
                 "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n",
                 "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\ntruncated");
    CAPTURE(path, response);
    ScriptedPeer upstream(respond_with(response));
    CHECK(observations(path, upstream.port()) == 1);
}

TEST_CASE("the upstream duration histogram omits requests that got no final response head") {
    const auto path = GENERATE(Path::keyed, Path::passthrough, Path::buffered_passthrough);
    CAPTURE(path);
    const test::RefusingPort refusing;
    CHECK(observations(path, refusing.port()) == 0);
    ScriptedPeer silent(never_respond);
    CHECK(observations(path, silent.port(), 20ms) == 0);
    for (const auto* response : {"", "HTTP/1.1 200 OK\r\n", "malformed\r\n\r\n", "HTTP/1.1 103 Early Hints\r\n\r\n"}) {
        CAPTURE(response);
        ScriptedPeer upstream(respond_with(response));
        CHECK(observations(path, upstream.port()) == 0);
    }
}

TEST_CASE("the connection gauge returns to zero when a connection task throws") {
    const test::RefusingPort upstream;
    ProxyUnderTest proxy(upstream.port(), {}, [](std::unique_ptr<net::Stream> stream) {
        return std::make_unique<ThrowingStream>(std::move(stream));
    });
    auto client = proxy.connect();
    wait_for_connections(proxy, "client", 1);
    client.send(get);
    CHECK_THROWS_AS(client.read(1), test::PeerFailure);
    wait_for_connections(proxy, "client", 0);
    CHECK(reaches(proxy, async::Resource::connections, 0));
}

TEST_CASE("the connection gauges return to zero when connection tasks are cancelled") {
    ScriptedPeer upstream(never_respond);
    ProxyUnderTest proxy(upstream.port());
    const auto idle = proxy.connect();
    auto keyed = proxy.connect();
    keyed.send(pay("k"));
    auto waiting = proxy.connect();
    waiting.send(get);
    auto uploading = proxy.connect();
    uploading.send("PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n");
    wait_for_connections(proxy, "client", 4);
    wait_for_connections(proxy, "upstream", 3);
    proxy.cancel_tasks();
    wait_for_connections(proxy, "client", 0);
    wait_for_connections(proxy, "upstream", 0);
    CHECK(reaches(proxy, async::Resource::connections, 0));
    CHECK(reaches(proxy, async::Resource::requests, 0));
}

TEST_CASE("a body that exceeds the remaining spool space gets 503 until the space is freed") {
    ScriptedPeer upstream(respond_with(created));
    ProxyUnderTest proxy(upstream.port(), small_spool);
    const auto send_partial = [&](std::string_view key, std::size_t bytes) {
        const auto request = pay(key, std::string(5 * mib, 'x'));
        auto client = proxy.connect();
        client.send(request.substr(0, request.size() - 5 * mib + bytes));
        return client;
    };
    auto first = send_partial("first", 3 * mib);
    auto second = send_partial("second", 2 * mib);
    REQUIRE(reaches(proxy, async::Resource::files, 5 * mib));
    CHECK(status_code(proxy.send(pay("in-memory", std::string(mib, 'x'))).head) == 201);

    second.send("x");
    const auto rejected = second.read_message();
    CHECK(status_code(rejected.head) == 503);
    CHECK(test::has_line(rejected.head, "Connection: close"));
    CHECK(rejected.body.find("#overloaded") != std::string::npos);
    CHECK(upstream.connections() == 1);
    CHECK(proxy.store().records() == 1);
    REQUIRE(reaches(proxy, async::Resource::files, 3 * mib));

    SECTION("the first request completes") {
        first.send(std::string(2 * mib, 'x'));
        CHECK(status_code(first.read_message().head) == 201);
    }
    SECTION("the first client disconnects") { first.reset(); }
    REQUIRE(reaches(proxy, async::Resource::files, 0));
    CHECK(status_code(proxy.send(pay("second", std::string(5 * mib, 'x'))).head) == 201);
    CHECK(reaches(proxy, async::Resource::files, 0));
}

TEST_CASE("a small body moves to a temporary file when memory is short, and its key is still found") {
    const auto body = fmt::format(R"({{"padding":"{}","id":"deep"}})", std::string(900'000, 'x'));
    ScriptedPeer upstream([&](RawSocket& socket) {
        if (socket.read_message().body == body) socket.send(created);
    });
    ProxyUnderTest proxy(upstream.port(), [](config::Config& config) {
        config.server.limits.memory = mib;
        // With the default spool limit and 1,024 open files, the minimum charge for a file would exceed the body.
        config.server.limits.spool = 16 * mib;
        config.routes[0].policy->key.from = {{core::KeyLocation{core::KeyLocation::Kind::json, "/id"}}};
    });
    const std::string head = "POST /pay HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n";
    const auto sized = fmt::format("{}Content-Length: {}\r\n\r\n{}", head, body.size(), body);
    auto client = proxy.connect();
    client.send(sized.substr(0, sized.size() - 1));
    REQUIRE(reaches(proxy, async::Resource::files, body.size() - 1));
    client.send("}");
    CHECK(status_code(client.read_message().head) == 201);

    const auto retry =
        proxy.send(fmt::format("{}Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{}\r\n0\r\n\r\n", head, body.size(), body));
    CHECK(test::has_line(retry.head, "Idempotent-Replayed: true"));
}

}  // namespace accounting_test
