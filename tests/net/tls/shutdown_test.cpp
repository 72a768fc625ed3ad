// Tests orderly and abrupt TLS shutdown, and the byte counts that are reported after a failed write.

#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/error.hpp>

#include "async/task.hpp"
#include "net/tls/openssl.hpp"
#include "net/tls/stream.hpp"
#include "support/catch.hpp"
#include "support/net/full_stream.hpp"
#include "support/net/raw_socket.hpp"
#include "support/net/tls_fixture.hpp"
#include "support/run.hpp"

namespace tls_shutdown_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using net::IoResult;
using test::accept_tls;
using test::connect_tls;
using test::Handshake;
using test::in_background;
using test::pattern;
using test::read_into;
using test::run;
using test::TlsFixture;
using test::TlsPeer;
using test::write_text;

namespace {

/// Like accept_tls(), but the server's writes block while `full` is true.
Handshake accept_with_full_stream(asio::io_context& io, const TlsFixture& fixture, const bool& full) {
    return Handshake(io, {}, [&](auto transport) {
        std::unique_ptr<net::Stream> wrapper = std::make_unique<test::FullStream>(std::move(transport), full);
        return fixture.server->accept(std::move(wrapper), 10s);
    });
}

}  // namespace

TEST_CASE("a TLS read returns eof only after close_notify") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TlsFixture fixture;
    std::string text;

    auto clean = accept_tls(io, fixture, version);
    clean.peer.write("all of it");
    clean.peer.close_notify();
    CHECK_FALSE(run(io, read_into(*clean.stream, text, 100)).error);
    CHECK(text == "all of it");
    CHECK(run(io, read_into(*clean.stream, text, 100)).error == asio::error::eof);
    CHECK(run(io, read_into(*clean.stream, text, 100)).error == asio::error::eof);

    auto truncated = accept_tls(io, fixture, version);
    truncated.peer.write("some of it");
    truncated.peer.half_close();
    CHECK_FALSE(run(io, read_into(*truncated.stream, text, 100)).error);
    CHECK(text == "some of it");
    CHECK(run(io, read_into(*truncated.stream, text, 100)).error == net::tls_truncated());
    CHECK(run(io, read_into(*truncated.stream, text, 100)).error == net::tls_truncated());

    auto reset = accept_tls(io, fixture, version);
    reset.peer.reset();
    CHECK(run(io, read_into(*reset.stream, text, 100)).error == asio::error::connection_reset);
}

TEST_CASE("a TLS peer that has half-closed can still receive a response") {
    asio::io_context io;
    const TlsFixture fixture;
    const bool clean = GENERATE(true, false);
    auto pair = accept_tls(io, fixture);
    pair.peer.write("request");
    if (clean) {
        pair.peer.close_notify();
    } else {
        pair.peer.half_close();
    }
    std::string text;
    run(io, read_into(*pair.stream, text, 100));
    CHECK(run(io, read_into(*pair.stream, text, 100)).error);
    CHECK_FALSE(run(io, write_text(*pair.stream, "result")).error);
    CHECK(pair.peer.read(6) == "result");
}

TEST_CASE("closing a TLS stream sends close_notify, but resetting it does not") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TlsFixture fixture;
    auto closed = accept_tls(io, fixture, version);
    run(io, write_text(*closed.stream, "result"));
    closed.stream->close();
    CHECK(closed.peer.wait_end() == TlsPeer::End::close_notify);

    auto reset = accept_tls(io, fixture, version);
    run(io, write_text(*reset.stream, "partial response"));
    reset.stream->reset();
    CHECK(reset.peer.wait_end() == TlsPeer::End::error);

    auto half_closed = accept_tls(io, fixture, version);
    half_closed.stream->shutdown_send();
    CHECK(half_closed.peer.wait_end() == TlsPeer::End::close_notify);
    half_closed.peer.write("still here");
    std::string text;
    CHECK_FALSE(run(io, read_into(*half_closed.stream, text, 100)).error);
    CHECK(text == "still here");
}

TEST_CASE("a close_notify that is blocked by a full send buffer is sent by the next read") {
    asio::io_context io;
    const TlsFixture fixture;
    bool full = false;
    auto pair = accept_with_full_stream(io, fixture, full);
    CHECK_FALSE(run(io, write_text(*pair.stream, "result")).error);
    full = true;
    pair.stream->shutdown_send();
    full = false;
    auto end = in_background([&] {
        const auto result = pair.peer.wait_end();
        pair.peer.close_notify();
        return result;
    });
    std::string ignored;
    CHECK(run(io, read_into(*pair.stream, ignored, 100)).error == asio::error::eof);
    CHECK(end.get() == TlsPeer::End::close_notify);
}

TEST_CASE("a TLS record is not counted as written if the socket accepted none of its bytes") {
    asio::io_context io;
    const TlsFixture fixture;
    bool full = false;
    auto pair = accept_with_full_stream(io, fixture, full);
    full = true;
    bool finished = false;
    IoResult result;
    asio::co_spawn(
        io,
        [&]() -> Task<void> {
            result = co_await write_text(*pair.stream, "request");
            finished = true;
        },
        [](std::exception_ptr) {});
    io.restart();
    io.poll();
    CHECK_FALSE(finished);
    CHECK(pair.stream->bytes_written() == 0);
    full = false;
    test::run_until(io, [&] { return finished; });
    CHECK_FALSE(result.error);
    CHECK(pair.stream->bytes_written() == 7);
    CHECK(pair.peer.read(7) == "request");
}

TEST_CASE("a TLS write to a stalled peer times out and reports an upper bound of the bytes sent") {
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture);
    const std::string text = pattern(32U << 20, 5);
    pair.stream->deadline(1s);  // The deadline must not expire before the socket buffer is full.
    const IoResult result = run(io, write_text(*pair.stream, text));
    CHECK(result.error == asio::error::timed_out);
    CHECK(result.bytes > 0);
    CHECK(result.bytes < text.size());
    CHECK(pair.stream->bytes_written() == result.bytes);
    // The timeout left a TLS record unfinished. A later write must fail instead of sending the rest of that record.
    pair.stream->deadline(10s);
    CHECK(run(io, write_text(*pair.stream, "more")).error == asio::error::broken_pipe);
    pair.stream->close();
    std::size_t received = 0;
    try {
        for (;;) received += pair.peer.read(256).size();
    } catch (const test::PeerFailure&) {
    }
    CHECK(received <= result.bytes);
    CHECK(result.bytes - received <= net::tls_record_bytes + 256);
}

TEST_CASE("a TLS write after a connection reset reports zero bytes written") {
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = connect_tls(io, fixture, TLS1_2_VERSION);
    pair.peer.reset();
    std::string ignored;
    CHECK(run(io, read_into(*pair.stream, ignored, 10)).error == asio::error::connection_reset);
    const IoResult result = run(io, write_text(*pair.stream, "hello"));
    CHECK(result.error);
    CHECK(result.bytes == 0);
    CHECK(pair.stream->bytes_written() == 0);
}

TEST_CASE("a corrupt TLS record fails the read and returns no data") {
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture);
    test::RawSocket wire(::dup(pair.peer.descriptor()));
    wire.send(std::string("\x17\x03\x03\x00\x20", 5) + std::string(32, 'g'));
    std::string text;
    const IoResult read = run(io, read_into(*pair.stream, text, 100));
    CHECK(read.error.message() == "decryption failed or bad record mac");
    CHECK(text.empty());
    CHECK(run(io, read_into(*pair.stream, text, 100)).error);
    CHECK_FALSE(pair.stream->is_idle());
    pair.stream->close();
}

}  // namespace tls_shutdown_test
