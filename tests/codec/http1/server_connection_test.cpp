#include "codec/http1/server_connection.hpp"

#include <fmt/format.h>
#include <set>
#include <vector>

#include "codec/http1/trickle.hpp"
#include "support/catch.hpp"
#include "support/net/connected_pair.hpp"
#include "support/run.hpp"

namespace http1_server_connection_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::run;
using test::Trickle;

namespace {

const std::string payment = "POST /v1/payments?x=1 HTTP/1.1\r\nHost: api\r\nIdempotency-Key: \"abc\"\r\n\r\n";

/// Records each request and responds with "hello".
struct Server : codec::RequestHandler {
    codec::ServerLimits limits() const override { return configured; }

    Task<void> handle(codec::ServerStream& stream) override {
        requests.push_back(stream.request());
        bodies.emplace_back();
        for (bool last = false; !last;) {
            const auto part = co_await stream.read(10s, 1);
            if (!part) co_return;
            bodies.back() += part->data;
            last = part->last;
        }
        stream.start_response(http::response_head(status), length);
        const codec::BodyPart body{"hello", true};
        co_await stream.write(body, 10s);
    }

    Task<void> reject(codec::ServerStream&, codec::StreamError error) override {
        CHECK(!error.detail.empty());
        rejections.push_back(error.status);
        co_return;
    }

    void serve() {
        codec::http1::ServerConnection connection(pair.local.release_stream(), *this);
        run(io, connection.serve());
    }

    /// Serves `input` and returns all output.
    std::string exchange(const std::string& input) {
        peer.send(input);
        peer.half_close();
        serve();
        return peer.read_all();
    }

    asio::io_context io;
    test::ConnectedPair pair{io};
    test::RawSocket& peer = pair.remote;
    codec::ServerLimits configured;
    int status = 200;
    codec::BodyLength length = 5;
    std::vector<http::RequestHead> requests;
    std::vector<std::string> bodies;
    std::vector<int> rejections;
};

}  // namespace

TEST_CASE_METHOD(Server, "the request handler receives the request line and headers unchanged") {
    configured.keep_alive = 1ms;
    SECTION("whole") { exchange(payment); }
    SECTION("byte by byte") {
        Trickle sender(io, peer, payment, 1ms);
        serve();
    }
    REQUIRE(requests.size() == 1);
    CHECK(requests[0].method == "POST");
    CHECK(requests[0].target == "/v1/payments?x=1");
    CHECK(requests[0].fields == http::Fields{{"Host", "api"}, {"Idempotency-Key", "\"abc\""}});
}

TEST_CASE_METHOD(Server, "pipelined requests are served in order") {
    exchange(
        payment +
        "POST /second HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\none"
        "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\ntwo\r\n0\r\nConnection: close\r\n\r\n"
        "\r\n" +
        payment);
    REQUIRE(bodies == std::vector<std::string>{"", "one", "two", ""});
    CHECK(requests[1].target == "/second");
}

TEST_CASE("a connection that ends before the head is complete does not reach the handler") {
    const auto input = GENERATE(as<std::string>{}, "", "\r\n") + payment;
    for (std::size_t size = 0; size < input.size(); ++size) {
        Server server;
        CHECK(server.exchange(input.substr(0, size)).empty());
        CHECK(server.requests.empty());
        CHECK(server.rejections.empty());
    }
    Server server;
    server.peer.reset();
    server.serve();
    CHECK(server.requests.empty());
    CHECK(server.rejections.empty());
}

TEST_CASE_METHOD(Server, "a timeout gets 408 only if the request has started") {
    SECTION("new connection") {
        configured.head = 10ms;
        serve();
        CHECK(rejections.empty());
    }
    SECTION("idle connection") {
        configured.head = 1h;
        configured.keep_alive = 10ms;
        peer.send(payment);
        serve();
        CHECK(rejections.empty());
    }
    SECTION("partial head") {
        configured.head = 200ms;
        peer.send(payment + "POST / HT");
        serve();
        CHECK(rejections == std::vector{408});
    }
}

TEST_CASE_METHOD(Server, "sending request headers slowly does not extend the timeout for reading them") {
    configured.head = 200ms;
    Trickle sender(io, peer, "POST /" + std::string(5000, 'x'), 1ms);
    serve();
    CHECK(rejections == std::vector{408});
    CHECK(!sender.finished());
}

TEST_CASE_METHOD(Server, "an invalid head is rejected and ends the connection") {
    const auto row = GENERATE(values<std::pair<std::string, int>>({
        {"GET / HTTP/1.1\r\nHost : api\r\n\r\n" + payment, 400},
        {"GET / HTTP/1.1\r\n\r\n" + payment, 400},
        {"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip\r\n\r\n" + payment, 400},
        {"GET /\r\n", 400},
        {"GET / HTTP/1.2\r\n", 505},
        {"GET /" + std::string(2000, 'x'), 414},
        {"GET / HTTP/1.1\r\nX: " + std::string(2000, 'x'), 431},
    }));
    configured.head_bytes = 1024;
    peer.send(row.first);
    serve();
    CHECK(rejections == std::vector{row.second});
    CHECK(requests.empty());
}

TEST_CASE_METHOD(Server, "a response uses only the body framing and keep-alive behavior that the client supports") {
    struct Row {
        std::string version, connection;
        codec::BodyLength length;
        std::string output;
        std::size_t served;
    };
    const auto row = GENERATE(values<Row>({
        {"1.1", "", 5, "Content-Length: 5\r\n\r\nhello", 2},
        {"1.1", "", std::nullopt, "Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n", 2},
        {"1.1", "close", 5, "Content-Length: 5\r\nConnection: close\r\n\r\nhello", 1},
        {"1.0", "keep-alive", 5, "Content-Length: 5\r\nConnection: keep-alive\r\n\r\nhello", 2},
        {"1.0", "", 5, "Content-Length: 5\r\n\r\nhello", 1},
        {"1.0", "keep-alive", std::nullopt, "\r\nhello", 1},
    }));
    length = row.length;
    const auto request = fmt::format("GET / HTTP/{}\r\nHost: a\r\nConnection: {}\r\n\r\n", row.version, row.connection);
    const auto response = "HTTP/1.1 200 OK\r\n" + row.output;
    CHECK(exchange(request + request) == (row.served == 2 ? response + response : response));
}

TEST_CASE_METHOD(Server, "a response without a body has Content-Length only if the length is known") {
    length = GENERATE(codec::BodyLength(5), codec::BodyLength());
    const std::string framing = length ? "Content-Length: 5\r\n\r\n" : "\r\n";
    SECTION("HEAD") { CHECK(exchange("HEAD / HTTP/1.1\r\nHost: a\r\n\r\n") == "HTTP/1.1 200 OK\r\n" + framing); }
    SECTION("304") {
        status = 304;
        CHECK(exchange(payment) == "HTTP/1.1 304 Not Modified\r\n" + framing);
    }
    SECTION("204") {
        status = 204;
        CHECK(exchange(payment) == "HTTP/1.1 204 No Content\r\n\r\n");
    }
}

TEST_CASE_METHOD(Server, "pipelined requests do not starve other tasks on the same thread") {
    std::set<std::size_t> observed;
    std::function<void()> observe = [&] {
        observed.insert(requests.size());
        if (requests.size() < 3) asio::post(io, observe);
    };
    observe();
    exchange(payment + payment + payment);
    CHECK(observed == std::set<std::size_t>{0, 1, 2, 3});
}

}  // namespace http1_server_connection_test
