#include "codec/http1/serializer.hpp"

#include "support/catch.hpp"

namespace http1_serializer_test {

using namespace oncegate;
using codec::http1::Framing;
using codec::http1::Serializer;
using http::HttpVersion;

namespace {

constexpr Framing chunked{.chunked = true};
const http::ResponseHead ok{HttpVersion::http11, 200, "OK", {}};
const std::string chunked_head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

template <bool is_request>
std::string encode(Serializer<is_request>& serializer, codec::BodyPart part, const http::Fields& trailers = {}) {
    const auto buffers = serializer.encode(part, trailers);
    std::string text(boost::asio::buffer_size(buffers), '\0');
    boost::asio::buffer_copy(boost::asio::buffer(text), buffers);
    return text;
}

template <class Head>
std::string head_text(const Head& head, Framing framing = {}) {
    Serializer<std::is_same_v<Head, http::RequestHead>> serializer(head, framing);
    return encode(serializer, {});
}

}  // namespace

TEST_CASE("a request head keeps target and field lines byte for byte") {
    const http::RequestHead head{
        "POST", "/a/../%7e//b?q=%41", HttpVersion::http11, {{"hOST", "api"}, {"X", "\xe9"}, {"X", "2"}}};
    const std::string lines = "POST /a/../%7e//b?q=%41 HTTP/1.1\r\nhOST: api\r\nX: \xe9\r\nX: 2\r\n";
    CHECK(head_text(head) == lines + "\r\n");
    CHECK(head_text(head, {0}) == lines + "Content-Length: 0\r\n\r\n");
    CHECK(head_text(head, chunked) == lines + "Transfer-Encoding: chunked\r\n\r\n");
}

TEST_CASE("a request is always sent as HTTP/1.1") {
    CHECK(head_text(http::RequestHead{"GET", "/", HttpVersion::http10, {}}) == "GET / HTTP/1.1\r\n\r\n");
}

TEST_CASE("a serialized message has one framing header, and Content-Length keeps its position and spelling") {
    const http::Fields fields{
        {"content-length", "999"}, {"X", "y"}, {"TRANSFER-ENCODING", "chunked"}, {"Content-Length", "9"}};
    CHECK(head_text(http::RequestHead{"POST", "/", HttpVersion::http11, fields}, {5}) ==
          "POST / HTTP/1.1\r\ncontent-length: 5\r\nX: y\r\n\r\n");
    const http::ResponseHead head{HttpVersion::http11, 200, "OK", fields};
    CHECK(head_text(head, {5}) == "HTTP/1.1 200 OK\r\ncontent-length: 5\r\nX: y\r\n\r\n");
    CHECK(head_text(head, chunked) == "HTTP/1.1 200 OK\r\nX: y\r\nTransfer-Encoding: chunked\r\n\r\n");
    CHECK(head_text(head) == "HTTP/1.1 200 OK\r\nX: y\r\n\r\n");
}

TEST_CASE("a response head keeps the order and case of repeated fields") {
    auto head = ok;
    head.fields = {{"x-ODD", "1"}, {"Set-Cookie", "a"}, {"Vary", "b"}, {"Set-Cookie", "c"}, {"Empty", ""}};
    const std::string lines = "HTTP/1.1 200 OK\r\nx-ODD: 1\r\nSet-Cookie: a\r\nVary: b\r\nSet-Cookie: c\r\nEmpty: \r\n";
    CHECK(head_text(head) == lines + "\r\n");
    CHECK(head_text(head, {18446744073709551615U}) == lines + "Content-Length: 18446744073709551615\r\n\r\n");
    CHECK(head_text(head, {5, false, "close"}) == lines + "Content-Length: 5\r\nConnection: close\r\n\r\n");
}

TEST_CASE("the space after the status code is sent even if the reason phrase is empty") {
    CHECK(head_text(http::ResponseHead{HttpVersion::http11, 299, "", {}}) == "HTTP/1.1 299 \r\n\r\n");
}

TEST_CASE("the head is sent with the first part of the body") {
    Serializer<false> plain(ok, {10});
    CHECK(encode(plain, {"hello"}) == "HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhello");
    CHECK(encode(plain, {"world"}) == "world");
    CHECK(encode(plain, {"", true}, {{"X-Dropped", "1"}}).empty());

    Serializer<false> with_chunks(ok, chunked);
    CHECK(encode(with_chunks, {"hello"}) == chunked_head + "5\r\nhello\r\n");
    CHECK(encode(with_chunks, {std::string(26, 'x')}) == "1a\r\n" + std::string(26, 'x') + "\r\n");
    CHECK(encode(with_chunks, {"", true}, {{"X-Sum", "1"}, {"X-Other", "2"}}) == "0\r\nX-Sum: 1\r\nX-Other: 2\r\n\r\n");

    Serializer<false> single(ok, chunked);
    CHECK(encode(single, {"hello", true}) == chunked_head + "5\r\nhello\r\n0\r\n\r\n");
}

TEST_CASE("a body part that is too large to copy is still framed as a chunk") {
    const std::string data(0x2000, 'x');
    Serializer<false> serializer(ok, chunked);
    CHECK(encode(serializer, {data}) == chunked_head + "2000\r\n" + data + "\r\n");
    CHECK(encode(serializer, {data, true}, {{"X", "y"}}) == "2000\r\n" + data + "\r\n0\r\nX: y\r\n\r\n");
}

TEST_CASE("writing an empty body part sends only the headers and does not end the body") {
    Serializer<false> serializer(ok, chunked);
    CHECK(encode(serializer, {}) == chunked_head);
    CHECK(encode(serializer, {}).empty());
    CHECK(encode(serializer, {"", true}) == "0\r\n\r\n");
}

TEST_CASE("writing only an empty final body part sends a message without a body") {
    Serializer<false> serializer(ok, {});
    CHECK(encode(serializer, {"", true}) == "HTTP/1.1 200 OK\r\n\r\n");
}

}  // namespace http1_serializer_test
