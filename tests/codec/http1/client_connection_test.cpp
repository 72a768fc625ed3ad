// Tests the HTTP/1 client connection. The tests that read a body also cover the server, which shares that code.

#include "codec/http1/client_connection.hpp"

#include <fmt/format.h>
#include <thread>

#include "codec/http1/trickle.hpp"
#include "support/catch.hpp"
#include "support/net/connected_pair.hpp"
#include "support/run.hpp"

namespace http1_client_connection_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::run;
using test::Trickle;
using Kind = codec::StreamError::Kind;

namespace {

const std::string chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
const std::string until_close = "HTTP/1.1 200 OK\r\n\r\n";
std::string length(std::size_t bytes) { return fmt::format("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", bytes); }

struct Body {
    std::string data;
    std::optional<Kind> error;
    int parts = 0;
    std::size_t largest_part = 0;
};

/// A client connection that has already sent a request to the test peer.
struct Client {
    explicit Client(const char* method = "GET") {
        const http::RequestHead head{method, "/", http::HttpVersion::http11, {}};
        request->start_request(head, 0);
        CHECK(request->send_state() == http::SendState::not_sent);
        run(io, request->write({"", true}, 10s));
        CHECK(request->send_state() == http::SendState::maybe_processed);
        peer.expect(fmt::format("{} / HTTP/1.1\r\n\r\n", method));
    }

    codec::HeadResult read_head(codec::Timeout timeout = 10s) { return run(io, request->read_head(timeout)); }

    /// Sends `text` from the peer and reads the response head from it.
    void receive(const std::string& text) {
        peer.send(text);
        REQUIRE(read_head().has_value());
    }

    Body read_body(codec::Timeout idle = 10s) {
        Body body;
        for (;;) {
            const auto part = run(io, request->read(idle, 1));
            if (!part) {
                body.error = part.error().kind;
                return body;
            }
            body.data += part->data;
            body.largest_part = std::max(body.largest_part, part->data.size());
            ++body.parts;
            if (part->last) return body;
        }
    }

    asio::io_context io;
    test::ConnectedPair pair{io};
    test::RawSocket& peer = pair.remote;
    std::unique_ptr<codec::http1::ClientRequest> request = codec::http1::open_request(pair.local);
};

}  // namespace

TEST_CASE_METHOD(Client, "informational and final responses are read one by one") {
    peer.send("HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + length(2) + "hi");
    for (const int status : {103, 200}) {
        const auto head = read_head();
        REQUIRE(head.has_value());
        CHECK(head->status == status);
    }
    CHECK(pair.local.buffered() == "hi");
}

TEST_CASE_METHOD(Client, "the client reports why it could not read a response head") {
    const auto error = [&](codec::Timeout timeout = 10s) {
        const auto head = read_head(timeout);
        REQUIRE(!head.has_value());
        return head.error().kind;
    };
    SECTION("malformed") {
        peer.send(GENERATE(as<std::string>{}, "SSH-2.0-x\r\n", "HTTP/1.1 200 OK\nX: y\n\n"));
        CHECK(error() == Kind::malformed);
    }
    SECTION("closed") {
        peer.close();
        CHECK(error() == Kind::closed);
    }
    SECTION("truncated") {
        peer.send("HTTP/1.1 20");
        peer.close();
        CHECK(error() == Kind::truncated);
    }
    SECTION("reset") {
        peer.send("HTTP/1.1 20");
        peer.reset();
        CHECK(error() != Kind::timeout);
    }
    SECTION("slow") {
        peer.send("HTTP/1.1 20");
        CHECK(error(10ms) == Kind::timeout);
    }
    CHECK(!request->is_reusable());
}

TEST_CASE_METHOD(Client, "an empty body completes immediately and consumes no input") {
    receive(GENERATE(length(0), std::string("HTTP/1.1 204 No Content\r\n\r\n")) + "next");
    CHECK(request->is_reusable());
    for (int i = 0; i < 2; ++i) {
        const auto body = read_body();
        CHECK(body.data.empty());
        CHECK(!body.error);
    }
    CHECK(pair.local.buffered() == "next");
}

TEST_CASE("only the exact method HEAD suppresses the response body") {
    const bool is_head = GENERATE(true, false);
    Client client(is_head ? "HEAD" : "head");
    client.receive(length(2) + "hi");
    CHECK(client.request->declared_length() == 2U);
    CHECK(client.read_body().data == (is_head ? "" : "hi"));
}

TEST_CASE_METHOD(Client, "a connection is not reused after a 204 that declares a body") {
    const auto field =
        GENERATE(as<std::string>{}, "Content-Length: 5", "Content-Length: 5, 6", "Transfer-Encoding: chunked");
    receive("HTTP/1.1 204 No Content\r\n" + field + "\r\n\r\n");
    CHECK(!request->is_reusable());
}

TEST_CASE_METHOD(Client, "a buffered body is read in one part without consuming later input") {
    receive(GENERATE(length(5) + "hello", chunked + "5\r\nhello\r\n0\r\nConnection: close\r\n\r\n") + "next");
    const auto body = read_body();
    CHECK(body.data == "hello");
    CHECK(body.parts == 1);
    CHECK(!body.error);
    CHECK(request->is_reusable());
    CHECK(read_body().data.empty());
    CHECK(pair.local.buffered() == "next");
}

TEST_CASE_METHOD(Client, "chunks that arrive together are joined") {
    std::string message = chunked;
    std::string payload;
    for (std::size_t i = 0; i < 300; ++i) {
        const std::string chunk(i % 20 + 1, static_cast<char>('a' + i % 26));
        message += fmt::format("{:02x};x=y\r\n{}\r\n", chunk.size(), chunk);
        payload += chunk;
    }
    receive(message + "0\r\nX: y\r\n\r\nnext");
    const auto body = read_body();
    CHECK(body.data == payload);
    CHECK(body.parts <= 2);  // The first read fills only the smallest buffer.
    CHECK(request->trailers().find("x") == "y");
    CHECK(pair.local.buffered() == "next");
}

TEST_CASE_METHOD(Client, "a chunked response may arrive byte by byte") {
    Trickle sender(io, peer, chunked + "5;x=y\r\nhello\r\n6\r\n world\r\n0\r\nX-Sum: 1\r\n\r\n", 1ms);
    REQUIRE(read_head().has_value());
    CHECK(read_body().data == "hello world");
    CHECK(request->trailers().size() == 1);
}

TEST_CASE_METHOD(Client,
                 "a body without Content-Length or chunking is complete only if the connection closes cleanly") {
    receive(until_close + "hello");
    CHECK(run(io, request->read(10s, 1))->data == "hello");
    SECTION("close") {
        peer.close();
        CHECK(!read_body().error);
    }
    SECTION("reset") {
        peer.reset();
        CHECK(read_body().error == Kind::truncated);
    }
    SECTION("timeout") { CHECK(read_body(10ms).error == Kind::timeout); }
    CHECK(!request->is_reusable());
}

TEST_CASE("a body that ends early at any offset is reported as truncated") {
    const auto message = GENERATE(length(11) + "hello world", chunked + "5\r\nhello\r\n6\r\n world\r\n0\r\n\r\n");
    for (auto size = message.find("\r\n\r\n") + 4; size < message.size(); ++size) {
        INFO("after " << size << " bytes");
        Client client;
        client.receive(message.substr(0, size));
        client.peer.half_close();
        CHECK(client.read_body().error == Kind::truncated);
        CHECK(!client.request->is_reusable());
        CHECK(client.read_body().error == Kind::truncated);
    }
}

TEST_CASE_METHOD(Client, "a malformed chunk is reported after the data before it") {
    receive(chunked + "5\r\nhello\r\nXYZ\r\n");
    const auto body = read_body();
    CHECK(body.data == "hello");
    CHECK(body.error == Kind::malformed);
    CHECK(!request->is_reusable());
    CHECK(read_body().error == Kind::malformed);
}

TEST_CASE_METHOD(Client, "chunk framing without data does not extend the idle timeout") {
    receive(chunked);
    Trickle sender(io, peer, std::string(5000, '0'), 1ms);
    CHECK(read_body(30ms).error == Kind::timeout);
    CHECK(!sender.finished());
}

TEST_CASE_METHOD(Client, "body data extends the idle timeout") {
    receive(length(22));
    Trickle sender(io, peer, std::string(22, 'x'), 60ms);  // The whole body takes at least 1260 ms.
    CHECK(read_body(1s).data == std::string(22, 'x'));
}

TEST_CASE_METHOD(Client, "a large body is returned in parts of bounded size") {
    const std::size_t total = 20U << 20;
    const bool in_chunks = GENERATE(false, true);
    // The time limit for the head is already running, and building the payload is slow under a sanitizer.
    receive(in_chunks ? chunked : length(total));
    std::string payload(total, '\0');
    for (std::size_t i = 0; i < total; ++i) payload[i] = static_cast<char>(i * 31 / 7);
    std::string message = payload;
    if (in_chunks) {
        message = fmt::format("A00000\r\n{}\r\nA00000\r\n{}\r\n0\r\n\r\n", payload.substr(0, total / 2),
                              payload.substr(total / 2));
    }
    const std::jthread sender([&] { peer.send(message); });
    const auto body = read_body();
    CHECK(!body.error);
    CHECK((body.data == payload));
    CHECK(body.largest_part <= 64U << 10);
    CHECK(body.largest_part > 16U << 10);
}

TEST_CASE("received data is not treated as a response if the request was not sent") {
    asio::io_context io;
    test::ConnectedPair pair(io);
    pair.remote.send(length(0));
    pair.local.stream().shutdown_send();
    const auto request = codec::http1::open_request(pair.local);
    const http::RequestHead head{"POST", "/", http::HttpVersion::http11, {}};
    request->start_request(head, 0);
    run(io, request->write({"", true}, 10s));
    CHECK(run(io, request->read_head(10s)).has_error());
    CHECK(request->send_state() == http::SendState::not_sent);
}

TEST_CASE("the full response timeout applies after a failed request write") {
    asio::io_context io;
    test::ConnectedPair pair(io);
    const auto request = codec::http1::open_request(pair.local);
    const http::RequestHead head{"POST", "/", http::HttpVersion::http11, {}};
    request->start_request(head, 2);
    run(io, request->write({"a", false}, 10s));
    pair.local.stream().shutdown_send();
    run(io, request->write({"b", true}, 10s));
    REQUIRE(request->write_failed());
    Timer timer(io, 1200ms);
    timer.async_wait([&](const error_code&) { pair.remote.send(length(0)); });
    CHECK(run(io, request->read_head(10s)).has_value());
}

TEST_CASE_METHOD(Client, "an invalid chunk size is reported before its line ends") {
    receive(chunked + "zz");
    CHECK(read_body(2s).error == Kind::malformed);
}

TEST_CASE_METHOD(Client, "a response with a later minor version is read as HTTP/1.1") {
    receive("HTTP/1.2 204\r\n\r\n");
    CHECK(request->is_reusable());
}

}  // namespace http1_client_connection_test
