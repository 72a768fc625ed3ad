#include "upstream/fetch.hpp"

#include <boost/asio/io_context.hpp>

#include "support/catch.hpp"
#include "support/net/ping_peer.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/run.hpp"

namespace fetch_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::Gate;
using test::RawSocket;
using test::run;
using test::ScriptedPeer;

namespace {

http::RequestHead post() {
    http::RequestHead head;
    head.method = "POST";
    head.target = "/v1/traces";
    return head;
}

}  // namespace

TEST_CASE("fetch does not reuse a connection after an incomplete request") {
    Gate done;
    ScriptedPeer server([&](RawSocket& proxy) {
        proxy.read_head();
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");  // The server never reads the body.
        done.wait();
    });
    boost::asio::io_context io;
    upstream::Pool pool(io.get_executor(), test::loopback_upstream({server.port()}));
    const std::string large(32U << 20, 'x');  // Exceeds the kernel's socket buffers.
    const codec::FetchLimits limits{500ms, 10s, 1000};
    const auto response = run(io, upstream::fetch(pool, post(), large, limits));
    done.open();
    REQUIRE(response.has_value());
    CHECK(response->head.status == 200);
    CHECK(pool.idle() == 0);
}

TEST_CASE("fetch reuses a connection after a complete request and response") {
    ScriptedPeer server([](RawSocket& proxy) {
        proxy.read_message();
        proxy.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
        proxy.wait_end();
    });
    boost::asio::io_context io;
    upstream::Pool pool(io.get_executor(), test::loopback_upstream({server.port()}));
    const codec::FetchLimits limits{10s, 10s, 1000};
    CHECK(run(io, upstream::fetch(pool, post(), "{}", limits)).has_value());
    CHECK(pool.idle() == 1);
    pool.shut_down();
}

}  // namespace fetch_test
