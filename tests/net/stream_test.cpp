#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/error.hpp>
#include <boost/asio/ip/v6_only.hpp>
#include <boost/asio/local/connect_pair.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>
#include <functional>
#include <string>
#include <thread>
#include <vector>

#include "async/task.hpp"
#include "base/clock.hpp"
#include "support/catch.hpp"
#include "support/net/connected_pair.hpp"
#include "support/run.hpp"
#include "support/skip.hpp"

namespace stream_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using net::IoResult;
using test::ConnectedPair;
using test::RawSocket;
using test::run;

namespace {

Task<IoResult> write_text(net::Stream& stream, const std::string& text) {
    const std::array<asio::const_buffer, 1> buffers{asio::buffer(text)};
    co_return co_await stream.write(buffers);
}

Task<IoResult> read_into(net::Stream& stream, std::string& output, std::size_t max_bytes) {
    output.resize(max_bytes);
    const IoResult result = co_await stream.read_some(asio::buffer(output));
    output.resize(result.bytes);
    co_return result;
}

/// Returns a payload that exceeds the kernel's socket buffers.
std::string large_payload() { return std::string(32U << 20, 'x'); }

}  // namespace

TEST_CASE("a gather write preserves order and allows empty buffers") {
    asio::io_context io;
    ConnectedPair pair(io);
    std::vector<std::string> chunks;
    std::vector<asio::const_buffer> buffers;
    std::string combined;
    for (int i = 0; i < 40; ++i)
        chunks.push_back(i % 3 == 1 ? "" : std::string(static_cast<std::size_t>(i), char('a' + i % 26)));
    for (const auto& text : chunks) {
        buffers.push_back(asio::buffer(text));
        combined += text;
    }
    const IoResult result = run(io, pair.local.stream().write(buffers));
    CHECK_FALSE(result.error);
    CHECK(result.bytes == combined.size());
    CHECK(pair.local.stream().bytes_written() == combined.size());
    pair.remote.expect(combined);
}

TEST_CASE("a write larger than the socket buffers is delivered completely") {
    asio::io_context io;
    ConnectedPair pair(io);
    const std::string text = large_payload();
    std::string received;
    std::thread reader([&] { received = pair.remote.read(text.size()); });
    const IoResult result = run(io, write_text(pair.local.stream(), text));
    reader.join();
    CHECK_FALSE(result.error);
    CHECK(received == text);
}

TEST_CASE("a write that times out counts exactly the bytes the peer can read") {
    asio::io_context io;
    ConnectedPair pair(io);
    const std::string text = large_payload();
    pair.local.stream().deadline(500ms);
    const IoResult result = run(io, write_text(pair.local.stream(), text));
    CHECK(result.error == asio::error::timed_out);
    CHECK(result.bytes > 0);
    CHECK(result.bytes < text.size());
    CHECK(pair.local.stream().bytes_written() == result.bytes);
    // After the half-close, the peer receives exactly the bytes that the kernel accepted.
    pair.local.stream().shutdown_send();
    CHECK(pair.remote.read_all().size() == result.bytes);
}

TEST_CASE("a write that is interrupted by a reset reports the bytes already written") {
    asio::io_context io;
    ConnectedPair pair(io);
    std::thread peer([&] {
        pair.remote.read(1000);
        pair.remote.reset();
    });
    const IoResult result = run(io, write_text(pair.local.stream(), large_payload()));
    peer.join();
    CHECK((result.error == asio::error::connection_reset || result.error == asio::error::broken_pipe));
    CHECK(result.bytes >= 1000);
    CHECK(pair.local.stream().bytes_written() == result.bytes);
}

TEST_CASE("a write after a connection reset reports zero bytes written") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.remote.reset();
    std::string ignored;
    CHECK(run(io, read_into(pair.local.stream(), ignored, 10)).error == asio::error::connection_reset);
    const IoResult result = run(io, write_text(pair.local.stream(), "hello"));
    CHECK(result.error);
    CHECK(result.bytes == 0);
    CHECK(pair.local.stream().bytes_written() == 0);
}

TEST_CASE("reads return the available data and then eof") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.remote.send("abcdef");
    pair.remote.half_close();
    std::string text;
    std::string combined;
    IoResult result;
    while (!(result = run(io, read_into(pair.local.stream(), text, 2))).error) combined += text;
    CHECK(combined == "abcdef");
    CHECK(result.error == asio::error::eof);
}

TEST_CASE("reads time out after the deadline until a new deadline is set") {
    asio::io_context io;
    ConnectedPair pair(io);
    std::string text;
    pair.local.stream().deadline(10ms);
    CHECK(run(io, read_into(pair.local.stream(), text, 10)).error == asio::error::timed_out);
    // The deadline is still expired, so the read fails although data is available.
    pair.remote.send("late");
    CHECK(run(io, read_into(pair.local.stream(), text, 10)).error == asio::error::timed_out);

    pair.local.stream().deadline(10s);
    CHECK_FALSE(run(io, read_into(pair.local.stream(), text, 10)).error);
    CHECK(text == "late");
}

TEST_CASE("an active deadline can be shortened or extended") {
    asio::io_context io;
    ConnectedPair pair(io);
    std::string text;
    pair.local.stream().deadline(1h);
    pair.local.stream().deadline(10ms);
    CHECK(run(io, read_into(pair.local.stream(), text, 10)).error == asio::error::timed_out);

    const auto begin = base::SteadyClock::coarse_now();  // Deadlines start from this clock, which can lag.
    pair.local.stream().deadline(1ms);
    pair.local.stream().deadline(30ms);
    CHECK(run(io, read_into(pair.local.stream(), text, 10)).error == asio::error::timed_out);
    CHECK(base::SteadyClock::now() - begin >= 30ms);
}

TEST_CASE("no_deadline clears an earlier deadline") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.local.stream().deadline(1ms);
    pair.local.stream().no_deadline();
    Timer timer(io, 20ms);
    timer.async_wait([&](auto) { pair.remote.send("hello"); });
    std::string text;
    CHECK_FALSE(run(io, read_into(pair.local.stream(), text, 10)).error);
    CHECK(text == "hello");
}

TEST_CASE("a timeout that would overflow the clock disables the deadline") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.local.stream().deadline(net::milliseconds::max());
    pair.remote.send("x");
    std::string text;
    CHECK_FALSE(run(io, read_into(pair.local.stream(), text, 10)).error);
}

TEST_CASE("a read times out only after a concurrent write stops making progress") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.remote.shrink_receive_buffer();  // The socket must not become writable again within the timeout.
    const std::string text = large_payload();
    bool finished = false;
    // The peer keeps reading for more than two seconds, which is well beyond this timeout.
    pair.local.stream().deadline(1s);
    asio::co_spawn(io, write_text(pair.local.stream(), text), [&](std::exception_ptr, const IoResult& written) {
        CHECK(written.error == asio::error::timed_out);
        finished = true;
    });
    Timer timer(io);
    int remaining_reads = 100;
    std::function<void()> read_slowly = [&] {
        pair.remote.read(1000);
        if (--remaining_reads == 0) return;
        timer.expires_after(25ms);
        timer.async_wait([&](error_code) { read_slowly(); });
    };
    asio::post(io, read_slowly);
    std::string response;
    CHECK(run(io, read_into(pair.local.stream(), response, 10)).error == asio::error::timed_out);
    CHECK(remaining_reads == 0);
    test::run_until(io, [&] { return finished; });
}

TEST_CASE("cancel fails a pending read with operation_aborted instead of timed_out") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.local.stream().deadline(10s);
    // Posting twice delays cancel() until the read below has started.
    asio::post(io, [&] { asio::post(io, [&] { pair.local.stream().cancel(); }); });
    std::string text;
    CHECK(run(io, read_into(pair.local.stream(), text, 10)).error == asio::error::operation_aborted);
}

TEST_CASE("a stream can be destroyed while its deadline handler is queued") {
    asio::io_context io;
    {
        ConnectedPair pair(io);
        pair.local.stream().deadline(0ms);
        // The timer has expired, but its handler runs only after the stream is destroyed.
    }
    io.restart();
    io.run();
    SUCCEED();
}

TEST_CASE("a stream can be destroyed after its deadline has cancelled an operation") {
    asio::io_context io;
    auto pair = std::make_unique<ConnectedPair>(io);
    std::string text;
    pair->local.stream().deadline(5ms);
    CHECK(run(io, read_into(pair->local.stream(), text, 10)).error == asio::error::timed_out);
    pair->local.stream().deadline(5ms);
    pair.reset();
    io.restart();
    io.run();
}

TEST_CASE("the peer can distinguish close from reset") {
    asio::io_context io;
    ConnectedPair closed(io);
    run(io, write_text(closed.local.stream(), "part of a message"));
    closed.local.stream().close();
    CHECK(closed.remote.wait_end() == RawSocket::End::closed);

    ConnectedPair reset(io);
    run(io, write_text(reset.local.stream(), "part of a message"));
    reset.local.stream().reset();
    CHECK(reset.remote.wait_end() == RawSocket::End::reset);
}

TEST_CASE("a half-closed stream signals eof to the peer and can still read") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.local.stream().shutdown_send();
    CHECK(pair.remote.read_all().empty());
    pair.remote.send("still here");
    std::string text;
    CHECK_FALSE(run(io, read_into(pair.local.stream(), text, 100)).error);
    CHECK(text == "still here");
}

TEST_CASE("a connection is idle only if it is open and has no unread data") {
    asio::io_context io;
    ConnectedPair pair(io);
    CHECK(pair.local.stream().is_idle());

    ConnectedPair sent(io);
    sent.remote.send("?");
    sent.local.stream().no_deadline();
    // No wait is needed, because loopback data arrives before send() returns.
    CHECK_FALSE(sent.local.stream().is_idle());

    ConnectedPair closed(io);
    closed.remote.close();
    CHECK_FALSE(closed.local.stream().is_idle());

    ConnectedPair reset(io);
    reset.remote.reset();
    CHECK_FALSE(reset.local.stream().is_idle());

    ConnectedPair closed_locally(io);
    closed_locally.local.stream().close();
    CHECK_FALSE(closed_locally.local.stream().is_idle());
}

TEST_CASE("peer_address does not include the port") {
    asio::io_context io;
    ConnectedPair pair(io);
    CHECK(pair.local.stream().peer_address() == "127.0.0.1");
}

TEST_CASE("a dual-stack socket reports an IPv4 peer with its IPv4 address") {
    using asio::ip::tcp;
    asio::io_context io;
    net::TcpAcceptor acceptor(io);
    error_code unsupported;
    acceptor.open(tcp::v6(), unsupported);
    if (unsupported) return test::skip("IPv6 is not available");
    acceptor.set_option(asio::ip::v6_only(false));
    acceptor.bind(tcp::endpoint(tcp::v6(), 0));
    acceptor.listen();
    const auto client = RawSocket::connect(acceptor.local_endpoint().port());
    CHECK(net::make_socket_stream(acceptor.accept())->peer_address() == "127.0.0.1");
}

TEST_CASE("set_peer_address overrides the socket address") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.local.stream().set_peer_address("203.0.113.7");
    CHECK(pair.local.stream().peer_address() == "203.0.113.7");
}

TEST_CASE("a unix socket stream transfers data and has an empty peer address") {
    using asio::local::stream_protocol;
    asio::io_context io;
    asio::basic_stream_socket<asio::local::stream_protocol, Executor> local_socket(io);
    asio::basic_stream_socket<asio::local::stream_protocol, Executor> remote_socket(io);
    asio::local::connect_pair(local_socket, remote_socket);
    const auto stream = net::make_socket_stream(std::move(local_socket));
    CHECK(stream->peer_address().empty());
    CHECK_FALSE(stream->encrypted());
    CHECK(stream->peer_certificate() == nullptr);
    CHECK(stream->is_idle());
    CHECK_FALSE(run(io, write_text(*stream, "hello")).error);
    std::string text(5, '\0');
    asio::read(remote_socket, asio::buffer(text));
    CHECK(text == "hello");
    asio::write(remote_socket, asio::buffer(std::string("world")));
    CHECK_FALSE(run(io, read_into(*stream, text, 100)).error);
    CHECK(text == "world");
    remote_socket.close();
    CHECK(run(io, read_into(*stream, text, 100)).error == asio::error::eof);
}

TEST_CASE("try_read and try_write never block, and readiness waits consume no data") {
    asio::io_context io;
    ConnectedPair pair(io);
    auto& stream = pair.local.stream();
    std::string text(100, '\0');
    CHECK(stream.try_read(asio::buffer(text)).error == asio::error::would_block);

    pair.remote.send("hello");
    CHECK_FALSE(run(io, stream.wait_readable()));
    const IoResult read = stream.try_read(asio::buffer(text));
    CHECK_FALSE(read.error);
    CHECK(text.substr(0, read.bytes) == "hello");

    const std::string large = large_payload();
    const IoResult written = stream.try_write(asio::buffer(large));
    CHECK_FALSE(written.error);
    CHECK(written.bytes > 0);
    CHECK(written.bytes < large.size());
    CHECK(stream.bytes_written() == written.bytes);
    while (!stream.try_write(asio::buffer(large)).error) {
    }
    CHECK(stream.try_write(asio::buffer(large)).error == asio::error::would_block);
    stream.deadline(20ms);
    CHECK(run(io, stream.wait_writable()) == asio::error::timed_out);
    CHECK(run(io, stream.wait_readable()) == asio::error::timed_out);
    stream.deadline(10s);
    std::thread reader([&] { pair.remote.read(stream.bytes_written()); });
    CHECK_FALSE(run(io, stream.wait_writable()));
    reader.join();

    pair.remote.half_close();
    CHECK_FALSE(run(io, stream.wait_readable()));
    CHECK(stream.try_read(asio::buffer(text)).error == asio::error::eof);
}

namespace {

Task<void> count_wait(net::Stream& stream, int& woken) {
    const auto error = co_await stream.wait_readable();
    if (!error) ++woken;
}

}  // namespace

TEST_CASE("several coroutines can wait on the same stream") {
    asio::io_context io;
    ConnectedPair pair(io);
    int woken = 0;
    for (int i = 0; i < 3; ++i) asio::co_spawn(io, count_wait(pair.local.stream(), woken), asio::detached);
    io.poll();
    CHECK(woken == 0);
    pair.remote.send("x");
    test::run_until(io, [&] { return woken == 3; });
}

namespace {

/// Reads one byte at a time until the end of input.
Task<void> read_bytewise(net::Stream& stream, int& reads) {
    char byte = 0;
    for (;;) {
        const auto read = co_await stream.read_some(asio::buffer(&byte, 1));
        if (read.error) co_return;
        ++reads;
    }
}

}  // namespace

TEST_CASE("a read loop yields to other handlers even if data is always available") {
    asio::io_context io;
    ConnectedPair pair(io);
    pair.remote.send(std::string(1000, 'x'));
    pair.remote.half_close();
    int reads = 0;
    int reads_at_yield = -1;
    run(io, [&]() -> Task<void> {
        asio::post(io, [&] { reads_at_yield = reads; });
        co_await read_bytewise(pair.local.stream(), reads);
    }());
    CHECK(reads == 1000);
    CHECK(reads_at_yield >= 0);
    CHECK(reads_at_yield < 100);
}

}  // namespace stream_test
