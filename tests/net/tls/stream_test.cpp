// Tests TLS data transfer against a plain OpenSSL peer. tests/net/stream_test.cpp covers general stream behavior.

#include "net/tls/stream.hpp"

#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/error.hpp>

#include "async/task.hpp"
#include "support/catch.hpp"
#include "support/net/raw_socket.hpp"
#include "support/net/tls_fixture.hpp"
#include "support/run.hpp"

namespace tls_stream_test {

using namespace oncegate;
namespace asio = boost::asio;
using namespace std::chrono_literals;
using net::IoResult;
using test::accept_tls;
using test::connect_tls;
using test::in_background;
using test::pattern;
using test::read_into;
using test::run;
using test::TlsFixture;
using test::TlsPeer;
using test::write_text;

namespace {

Task<error_code> read_up_to(net::Stream& stream, std::string& combined, std::size_t bytes) {
    std::string chunk;
    while (combined.size() < bytes) {
        const IoResult read = co_await read_into(stream, chunk, std::min<std::size_t>(bytes - combined.size(), 50'000));
        combined += chunk;
        if (read.error) co_return read.error;
    }
    co_return error_code();
}

/// Reads `count` TLS records without decrypting them and returns their sizes.
std::vector<std::size_t> read_record_sizes(test::RawSocket& socket, std::size_t count) {
    std::vector<std::size_t> sizes;
    for (std::size_t i = 0; i < count; ++i) {
        const std::string head = socket.read(5);
        const std::size_t size =
            (static_cast<std::size_t>(static_cast<unsigned char>(head[3])) << 8U) | static_cast<unsigned char>(head[4]);
        socket.read(size);
        sizes.push_back(size);
    }
    return sizes;
}

}  // namespace

TEST_CASE("small buffers share a TLS record and large buffers are split into full records") {
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture, TLS1_2_VERSION);
    test::RawSocket wire(::dup(pair.peer.descriptor()));
    constexpr std::size_t overhead = 24;  // The explicit nonce and the tag of AES-GCM in TLS 1.2.
    const std::string head(200, 'h');
    const std::string body(300, 'b');
    const std::string large(40'000, 'l');
    const std::string empty;
    const auto write = [&](const std::vector<asio::const_buffer>& buffers) {
        const IoResult result = run(io, pair.stream->write(buffers));
        REQUIRE_FALSE(result.error);
        REQUIRE(result.bytes == asio::buffer_size(buffers));
    };
    const auto before = pair.stream->bytes_written();
    write({asio::buffer(head), asio::buffer(empty), asio::buffer(body)});
    CHECK(read_record_sizes(wire, 1) == std::vector<std::size_t>{500 + overhead});
    write({asio::buffer(head), asio::buffer(large), asio::buffer(empty), asio::buffer(head)});
    CHECK(read_record_sizes(wire, 3) ==
          std::vector<std::size_t>{16'384 + overhead, 16'384 + overhead, 400 + 40'000 - 2 * 16'384 + overhead});
    write({asio::buffer(large)});
    CHECK(read_record_sizes(wire, 3) ==
          std::vector<std::size_t>{16'384 + overhead, 16'384 + overhead, 40'000 - 2 * 16'384 + overhead});
    CHECK(pair.stream->bytes_written() - before == 500 + 40'400 + 40'000);
}

TEST_CASE("a TLS gather write preserves order") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture, version);
    std::vector<std::string> chunks;
    std::vector<asio::const_buffer> buffers;
    std::string combined;
    for (const std::size_t size : {0, 1, 16'383, 1, 16'384, 0, 16'385, 5, 40'000, 0, 7, 60'000, 3, 0})
        chunks.push_back(pattern(size, static_cast<unsigned>(chunks.size())));
    for (const auto& text : chunks) {
        buffers.push_back(asio::buffer(text));
        combined += text;
    }
    auto received = in_background([&] { return pair.peer.read(combined.size()); });
    const IoResult result = run(io, pair.stream->write(buffers));
    CHECK_FALSE(result.error);
    CHECK(result.bytes == combined.size());
    CHECK(received.get() == combined);
}

TEST_CASE("concurrent large transfers in both directions are delivered intact") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture, version);
    auto& peer = pair.peer;
    const std::string download = pattern(12U << 20, 1);
    const std::string upload = pattern(12U << 20, 2);
    // The peer's SSL object is not thread-safe, so one thread alternates between writing and reading.
    auto peer_result = in_background([&] {
        std::string received;
        for (std::size_t offset = 0; offset < upload.size(); offset += 3U << 20) {
            peer.write(upload.substr(offset, 3U << 20));
            received += peer.read(3U << 20);
        }
        return received;
    });
    std::string received;
    bool written = false;
    pair.stream->deadline(20s);
    asio::co_spawn(
        io,
        [&]() -> Task<void> {
            const IoResult result = co_await write_text(*pair.stream, download);
            if (!result.error && result.bytes == download.size()) written = true;
        },
        [](std::exception_ptr) {});
    CHECK_FALSE(run(io, read_up_to(*pair.stream, received, upload.size())));
    test::run_until(io, [&] { return written; });
    CHECK(peer_result.get() == download);
    CHECK(received == upload);
}

TEST_CASE("TLS key updates do not disrupt bidirectional transfers") {
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture);
    auto& peer = pair.peer;
    const std::string download = pattern(4U << 20, 3);
    const std::string upload = pattern(4U << 20, 4);
    auto peer_result = in_background([&] {
        std::string received;
        for (std::size_t offset = 0; offset < upload.size(); offset += 1U << 19) {
            peer.update_keys();
            peer.write(upload.substr(offset, 1U << 19));
            received += peer.read(1U << 19);
        }
        return received;
    });
    std::string received;
    bool written = false;
    pair.stream->deadline(20s);
    asio::co_spawn(
        io,
        [&]() -> Task<void> {
            const IoResult result = co_await write_text(*pair.stream, download);
            if (!result.error) written = true;
        },
        [](std::exception_ptr) {});
    CHECK_FALSE(run(io, read_up_to(*pair.stream, received, upload.size())));
    test::run_until(io, [&] { return written; });
    CHECK(peer_result.get() == download);
    CHECK(received == upload);
}

TEST_CASE("a TLS connection counts as idle even if it has unread session tickets") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = connect_tls(io, fixture, version);
    CHECK(pair.stream->is_idle());
    CHECK(pair.stream->is_idle());
    pair.peer.write("result");
    CHECK_FALSE(pair.stream->is_idle());
    CHECK_FALSE(pair.stream->is_idle());
    std::string text;
    CHECK_FALSE(run(io, read_into(*pair.stream, text, 3)).error);
    CHECK(text == "res");
    CHECK_FALSE(pair.stream->is_idle());  // OpenSSL has buffered the remaining bytes.
    CHECK_FALSE(run(io, read_into(*pair.stream, text, 100)).error);
    CHECK(text == "ult");
    CHECK(pair.stream->is_idle());
    pair.peer.close_notify();
    CHECK_FALSE(pair.stream->is_idle());
}

TEST_CASE("a closed or reset TLS connection is not idle") {
    asio::io_context io;
    const TlsFixture fixture;
    auto truncated = connect_tls(io, fixture);
    truncated.peer.half_close();
    CHECK_FALSE(truncated.stream->is_idle());
    auto reset = connect_tls(io, fixture);
    reset.peer.reset();
    CHECK_FALSE(reset.stream->is_idle());
    auto closed = connect_tls(io, fixture);
    closed.stream->close();
    CHECK_FALSE(closed.stream->is_idle());
}

TEST_CASE("is_idle does not consume the data of a pending TLS read") {
    const bool waits_first = GENERATE(false, true);
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture);
    std::string text;
    bool finished = false;
    asio::co_spawn(
        io,
        [&]() -> Task<void> {
            if (waits_first) co_await pair.stream->wait_readable();
            co_await read_into(*pair.stream, text, 100);
            finished = true;
        },
        [](std::exception_ptr) {});
    io.restart();
    io.poll();
    CHECK(pair.stream->is_idle());
    pair.peer.write("hello");
    CHECK_FALSE(pair.stream->is_idle());
    test::run_until(io, [&] { return finished; });
    CHECK(text == "hello");
}

TEST_CASE("wait_readable returns for data or eof, but not for a session ticket") {
    const auto version = GENERATE(TLS1_2_VERSION, TLS1_3_VERSION);
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = connect_tls(io, fixture, version);
    pair.stream->deadline(50ms);
    CHECK(run(io, pair.stream->wait_readable()) == asio::error::timed_out);
    pair.stream->deadline(10s);
    pair.peer.write("ab");
    std::string text;
    for (const char* expected : {"a", "b"}) {
        CHECK_FALSE(run(io, pair.stream->wait_readable()));
        CHECK_FALSE(run(io, read_into(*pair.stream, text, 1)).error);
        CHECK(text == expected);
    }
    pair.peer.close_notify();
    CHECK_FALSE(run(io, pair.stream->wait_readable()));
    CHECK(run(io, read_into(*pair.stream, text, 1)).error == asio::error::eof);
}

TEST_CASE("TLS reads time out after the deadline until a new deadline is set") {
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture);
    std::string text;
    pair.stream->deadline(10ms);
    CHECK(run(io, read_into(*pair.stream, text, 10)).error == asio::error::timed_out);
    pair.peer.write("late");
    CHECK(run(io, read_into(*pair.stream, text, 10)).error == asio::error::timed_out);
    pair.stream->deadline(10s);
    CHECK_FALSE(run(io, read_into(*pair.stream, text, 10)).error);
    CHECK(text == "late");
}

TEST_CASE("cancel fails a pending TLS read with operation_aborted") {
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture);
    pair.stream->deadline(10s);
    asio::post(io, [&] { asio::post(io, [&] { pair.stream->cancel(); }); });
    std::string text;
    CHECK(run(io, read_into(*pair.stream, text, 10)).error == asio::error::operation_aborted);
}

TEST_CASE("a TLS read loop yields to other handlers even if data is always available") {
    asio::io_context io;
    const TlsFixture fixture;
    auto pair = accept_tls(io, fixture);
    pair.peer.write(std::string(1000, 'x'));
    int reads = 0;
    int reads_at_yield = -1;
    run(io, [&]() -> Task<void> {
        asio::post(io, [&] { reads_at_yield = reads; });
        char byte = 0;
        for (; reads < 1000; ++reads) co_await pair.stream->read_some(asio::buffer(&byte, 1));
    }());
    CHECK(reads_at_yield >= 0);
    CHECK(reads_at_yield < 100);
}

}  // namespace tls_stream_test
