#include "net/lingering_close.hpp"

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

constexpr net::Lingering patiently{10s, 10s};

}  // namespace

TEST_CASE("a peer that is still sending reads the response before the end, however much it sends", "[R128]") {
    asio::io_context io;
    ConnectedPair pair(io);
    std::string received;
    std::thread peer([&] {
        pair.theirs.send(std::string(20U << 20, 'x'));
        received = pair.theirs.read_all();
        pair.theirs.half_close();
    });
    const std::string response = "HTTP/1.1 413 Content Too Large\r\n\r\n";
    const std::array<asio::const_buffer, 1> pieces{asio::buffer(response)};
    run(io, pair.ours.stream().write(pieces));
    run(io, net::lingering_close(pair.ours, patiently));
    peer.join();
    CHECK(received == response);
}

TEST_CASE("a peer that says nothing is left soon, and one that never ends in the end", "[R128]") {
    asio::io_context io;
    ConnectedPair silent(io);
    constexpr net::Lingering while_it_talks{10ms, 1h};
    run(io, net::lingering_close(silent.ours, while_it_talks));
    CHECK(silent.theirs.read_all().empty());

    ConnectedPair talking(io);
    Timer tick(io);
    std::function<void(error_code)> drip = [&](error_code stopped) {
        if (stopped) return;
        talking.theirs.send("x");
        tick.expires_after(1ms);
        tick.async_wait(drip);
    };
    drip({});
    constexpr net::Lingering for_a_while{1h, 50ms};
    run(io, net::lingering_close(talking.ours, for_a_while));
    tick.cancel();
    SUCCEED("returned although the peer never closed");
}

}  // namespace lingering_close_test
