#include "net/buffered_stream.hpp"

#include <functional>
#include <thread>

#include "async/task.hpp"
#include "support/catch.hpp"
#include "support/net/connected_pair.hpp"
#include "support/run.hpp"

namespace lingering_close_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using test::ConnectedPair;
using test::run;

namespace {

constexpr net::LingerTimeouts long_timeouts{10s, 10s};

}  // namespace

TEST_CASE("a lingering close delivers the response to a peer that is still sending a large body") {
    asio::io_context io;
    ConnectedPair pair(io);
    std::string received;
    std::thread peer([&] {
        pair.remote.send(std::string(20U << 20, 'x'));
        received = pair.remote.read_all();
        pair.remote.half_close();
    });
    const std::string response = "HTTP/1.1 413 Content Too Large\r\n\r\n";
    const std::array<asio::const_buffer, 1> buffers{asio::buffer(response)};
    run(io, pair.local.stream().write(buffers));
    run(io, net::lingering_close(pair.local, long_timeouts));
    peer.join();
    CHECK(received == response);
}

TEST_CASE("a lingering close enforces its idle timeout and its total timeout") {
    asio::io_context io;
    ConnectedPair silent(io);
    constexpr net::LingerTimeouts short_idle_timeout{10ms, 1h};
    run(io, net::lingering_close(silent.local, short_idle_timeout));
    CHECK(silent.remote.read_all().empty());

    ConnectedPair active(io);
    Timer timer(io);
    std::function<void(error_code)> send_byte = [&](error_code error) {
        if (error) return;
        active.remote.send("x");
        timer.expires_after(1ms);
        timer.async_wait(send_byte);
    };
    send_byte({});
    constexpr net::LingerTimeouts short_total_timeout{1h, 50ms};
    run(io, net::lingering_close(active.local, short_total_timeout));
    timer.cancel();
    SUCCEED("returned although the peer never closed");
}

}  // namespace lingering_close_test
