// Targets, Host and framing (RFC 9112, sections 3.2, 6 and 9.3). The cases go through the parser, because Beast applies
// some of the rules and the validation applies the others.

#include "codec/http1/parser.hpp"

#include <fmt/format.h>

#include "codec/http1/checked_parse.hpp"

namespace http1_validate_test {

using namespace oncegate;
using namespace oncegate::test;
using codec::http1::keeps_alive;
using http::Fields;
using http::HttpVersion;

namespace {

const std::string no_body = "no body";
const std::string chunked = "chunked";
const std::string until_close = "until close";
std::string length(std::uint64_t bytes) { return bytes == 0 ? no_body : fmt::format("{} bytes", bytes); }

/// Describes the body that the parser expects after it has read only a head.
std::string describe_framing(const ParsedMessage& head) {
    if (head.head_bytes == 0) return "rejected";
    if (head.state == ParseState::complete) return no_body;
    if (head.state == ParseState::until_close) return until_close;
    return head.length ? length(*head.length) : chunked;
}

std::string lines(const Fields& fields) {
    std::string text;
    for (const auto [name, value] : fields) text += fmt::format("{}: {}\r\n", name, value);
    return text;
}

std::string_view name(HttpVersion version) { return version == HttpVersion::http10 ? "HTTP/1.0" : "HTTP/1.1"; }

ParsedMessage request_with(const Fields& fields, HttpVersion version = HttpVersion::http11) {
    return parse_request(fmt::format("POST / {}\r\nHost: a\r\n{}\r\n", name(version), lines(fields)));
}

ParsedMessage response_with(std::string_view method, int status, const Fields& fields,
                            HttpVersion version = HttpVersion::http11) {
    return parse_response(fmt::format("{} {} X\r\n{}\r\n", name(version), status, lines(fields)),
                          {.responds_to_head = method == "HEAD"});
}

int host_status(const std::string& value) { return request_status("GET / HTTP/1.1\r\nHost: " + value + "\r\n\r\n"); }
Fields content_length(std::string_view value) { return Fields{{"Content-Length", value}}; }
Fields transfer_encoding(std::string_view value) { return Fields{{"Transfer-Encoding", value}}; }

}  // namespace

TEST_CASE("each request target form is accepted only for the methods that allow it") {
    const auto row = GENERATE(values<StatusRow>({
        {"OPTIONS * HTTP/1.1", accepted, "9112-3.2.4"},
        {"GET * HTTP/1.1", 400, "9112-3.2.4"},
        {"OPTIONS *x HTTP/1.1", 400, "9112-3.2.4"},
        {"CONNECT example.com:443 HTTP/1.1", accepted, "9112-3.2.3"},
        {"CONNECT [2001:db8::1]:443 HTTP/1.1", accepted, "9112-3.2.3"},
        {"CONNECT example.com HTTP/1.1", 400, "9112-3.2.3"},
        {"CONNECT example.com: HTTP/1.1", 400, "9112-3.2.3"},
        {"CONNECT / HTTP/1.1", 400, "9112-3.2.3"},
        {"CONNECT u@example.com:443 HTTP/1.1", 400, "9112-3.2.3"},
        {"CONNECT http://example.com/ HTTP/1.1", 400, "9112-3.2.3"},
        {"GET http://example.com/ HTTP/1.1", accepted, "9112-3.2.2"},
        {"GET HTTP://Example.com:80/a?b HTTP/1.1", accepted, "9112-3.2.2"},
        {"GET https://example.com HTTP/1.1", accepted, "9112-3.2.2"},
        {"GET http://example.com?q HTTP/1.1", accepted, "9112-3.2.2"},
        {"GET http:///path HTTP/1.1", 400, "9110-4.2.1"},
        {"GET http://user@example.com/ HTTP/1.1", 400, "9110-4.2.4"},
        {"GET http://user:pw@example.com/ HTTP/1.1", 400, "9110-4.2.4"},
        {"GET ftp://example.com/ HTTP/1.1", 400, "9112-3.2.2"},
        {"GET http:/path HTTP/1.1", 400, "9112-3.2.2"},
        {"GET example.com:443 HTTP/1.1", 400, "9112-3.2.3"},
        {"GET path HTTP/1.1", 400, "9112-3.2.1"},
        {"GET ?q HTTP/1.1", 400, "9112-3.2.1"},
        {"GET //evil/x HTTP/1.1", accepted, "9112-3.2.1"},
    }));
    INFO(row.raw << " RFC " << row.section);
    CHECK(line_status(row.raw) == row.status);
}

TEST_CASE("a target of 16 KiB is accepted and a longer one gets 414") {
    constexpr std::size_t limit = 16U << 10;
    CHECK(line_status("GET /" + std::string(limit - 1, 'a') + " HTTP/1.1") == accepted);
    CHECK(line_status("GET /" + std::string(limit, 'a') + " HTTP/1.1") == 414);
    CHECK(line_status("GET /" + std::string(60'000, 'a')) == 400);  // The version is missing.
}

TEST_CASE("HTTP/1.1 needs exactly one Host and HTTP/1.0 at most one") {
    const auto row = GENERATE(values<StatusRow>({
        {"GET / HTTP/1.1\r\nA: b\r\n\r\n", 400, "9112-3.2"},
        {"GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400, "9112-3.2"},
        {"GET / HTTP/1.1\r\nHost: a\r\nhOST: a\r\n\r\n", 400, "9112-3.2"},
        {"GET http://a/ HTTP/1.1\r\nX: y\r\n\r\n", 400, "9112-3.2"},
        {"OPTIONS * HTTP/1.1\r\nX: y\r\n\r\n", 400, "9112-3.2"},
        {"CONNECT a:1 HTTP/1.1\r\nX: y\r\n\r\n", 400, "9112-3.2"},
        {"GET / HTTP/1.0\r\nA: b\r\n\r\n", accepted, "9112-3.2"},
        {"GET / HTTP/1.0\r\nHost: a\r\n\r\n", accepted, "9112-3.2"},
        {"GET / HTTP/1.0\r\nHost: a\r\nHost: a\r\n\r\n", 400, "9112-3.2"},
        {"GET / HTTP/1.0\r\nHost: a b\r\n\r\n", 400, "9112-3.2"},
    }));
    INFO(row.raw << " RFC " << row.section);
    CHECK(request_status(row.raw) == row.status);
}

TEST_CASE("the Host header must contain a valid host and an optional port") {
    const auto row = GENERATE(values<StatusRow>({
        {"example.com", accepted, "3986-3.2.2"},
        {"example.com.", accepted, "3986-3.2.2"},
        {"example.com:8080", accepted, "9110-7.2"},
        {"example.com:", accepted, "3986-3.2.3"},
        {"example.com:65535", accepted, "3986-3.2.3"},
        {"127.0.0.1", accepted, "3986-3.2.2"},
        {"[::1]", accepted, "3986-3.2.2"},
        {"[2001:db8::192.0.2.1]:80", accepted, "3986-3.2.2"},
        {"[1:2:3:4:5:6:7:8]", accepted, "3986-3.2.2"},
        {"[v1.fe80::a+en1]", accepted, "3986-3.2.2"},
        {"a_b.example", accepted, "3986-3.2.2"},
        {"%41.example", accepted, "3986-3.2.2"},
        {"", 400, "9110-4.2.1"},
        {":80", 400, "9110-4.2.1"},
        {"example.com:65536", 400, "3986-3.2.3"},
        {"example.com:99999999999999999999", 400, "3986-3.2.3"},
        {"example.com:80a", 400, "3986-3.2.3"},
        {"example.com:-1", 400, "3986-3.2.3"},
        {"a:1:2", 400, "3986-3.2.3"},
        {"user@example.com", 400, "9110-7.2"},
        {"a b", 400, "3986-3.2.2"},
        {"a, b", 400, "3986-3.2.2"},
        {"a/b", 400, "3986-3.2.2"},
        {"a?b", 400, "3986-3.2.2"},
        {"http://a", 400, "3986-3.2.2"},
        {"\"a\"", 400, "3986-3.2.2"},
        {"a%zz", 400, "3986-2.1"},
        {"a%2", 400, "3986-2.1"},
        {"caf\xC3\xA9", 400, "3986-3.2.2"},
        {"::1", 400, "3986-3.2.2"},
        {"[::1", 400, "3986-3.2.2"},
        {"::1]", 400, "3986-3.2.2"},
        {"[]", 400, "3986-3.2.2"},
        {"[::1]x", 400, "3986-3.2.2"},
        {"[1:2:3:4:5:6:7]", 400, "3986-3.2.2"},
        {"[1:2:3:4:5:6:7:8:9]", 400, "3986-3.2.2"},
        {"[1::2::3]", 400, "3986-3.2.2"},
        {"[:::1]", 400, "3986-3.2.2"},
        {"[12345::]", 400, "3986-3.2.2"},
        {"[::256.0.0.1]", 400, "3986-3.2.2"},
        {"[::1%25eth0]", 400, "9110-7.2"},
        {"[v.x]", 400, "3986-3.2.2"},
    }));
    INFO(row.raw << " RFC " << row.section);
    CHECK(host_status(row.raw) == row.status);
}

TEST_CASE("a request without framing fields has no body") {
    CHECK(describe_framing(request_with(Fields{})) == no_body);
    CHECK(describe_framing(request_with(Fields{}, HttpVersion::http10)) == no_body);
}

TEST_CASE("the Content-Length of a request must be a single decimal number") {
    CHECK(describe_framing(request_with(content_length("0"))) == length(0));
    CHECK(describe_framing(request_with(content_length("5"))) == length(5));
    CHECK(describe_framing(request_with(content_length("0005"))) == length(5));
    CHECK(describe_framing(request_with(content_length("9223372036854775807"))) == length(9223372036854775807ULL));
    CHECK(describe_framing(request_with(Fields{{"content-LENGTH", "7"}})) == length(7));
    CHECK(describe_framing(request_with(content_length("5"), HttpVersion::http10)) == length(5));
    CHECK(describe_framing(request_with(content_length(" 5 "))) == length(5));

    const auto value = GENERATE(values<std::string_view>(
        {"", "5, 6", "5, 5", "5,5", "5,", ",5", "+5", "-1", "0x5", "5 5", "5.0", "5e1", "five", "\"5\"", "5;a",
         "9223372036854775808", "18446744073709551615", "18446744073709551616", "99999999999999999999999"}));
    INFO(value << " RFC 9112 section 6.3, RFC 9110 section 8.6");
    const auto framing = request_with(content_length(value));
    CHECK(framing.error_status == 400);
}

TEST_CASE("duplicate Content-Length headers are rejected even if their values are equal") {
    CHECK(request_with(Fields{{"Content-Length", "5"}, {"Content-Length", "6"}}).error_status == 400);
    CHECK(request_with(Fields{{"Content-Length", "5"}, {"content-length", "5"}}).error_status == 400);
}

TEST_CASE("the Transfer-Encoding of a request must be exactly chunked") {
    struct Row {
        std::string_view value;
        int status;  // 0: accepted
        std::string_view section;
    };
    const auto row = GENERATE(values<Row>({
        {"chunked", 0, "9112-7.1"},
        {"Chunked", 0, "9112-7"},
        {"CHUNKED", 0, "9112-7"},
        {"", 400, "9112-6.3"},
        {"gzip", 400, "9112-6.3"},
        {"chunked, gzip", 400, "9112-6.3"},
        {"identity", 400, "9112-6.3"},
        {"xchunked", 400, "9112-6.3"},
        {"chunkedx", 400, "9112-6.3"},
        {"chun\tked", 400, "9112-6.3"},
        {"chunked chunked", 400, "9112-6.3"},
        {"chunked, chunked", 400, "9112-6.1"},
        {"chunked,", 400, "9112-6.3"},
        {", chunked", 400, "9112-6.3"},
        {"chunked, , chunked", 400, "9112-6.3"},
        {"chunked;q=1", 400, "9112-7.1"},
        {"\"chunked\"", 400, "9112-7"},
        {"chunked, gzip, chunked", 400, "9112-6.1"},
        {"gzip, chunked", 501, "9112-6.1"},
        {"identity, chunked", 501, "9112-6.1"},
        {"foo;a=b, chunked", 400, "9112-6.1"},
    }));
    INFO(row.value << " RFC " << row.section);
    const auto framing = request_with(transfer_encoding(row.value));
    CHECK(framing.error_status == row.status);
    if (row.status == 0) CHECK(describe_framing(framing) == chunked);
}

TEST_CASE("multiple Transfer-Encoding headers are validated as one list") {
    CHECK(request_with(Fields{{"Transfer-Encoding", "chunked"}, {"X", "y"}, {"transfer-encoding", "chunked"}})
              .error_status == 400);
    CHECK(request_with(Fields{{"Transfer-Encoding", "gzip"}, {"Transfer-Encoding", "chunked"}}).error_status == 501);
    CHECK(request_with(Fields{{"Transfer-Encoding", "chunked"}, {"Transfer-Encoding", "identity"}}).error_status ==
          400);
    CHECK(request_with(Fields{{"Transfer-Encoding", "chunked"}, {"Transfer-Encoding", ""}}).error_status == 400);
}

TEST_CASE("Transfer-Encoding with Content-Length is rejected in either order") {
    CHECK(request_with(Fields{{"Transfer-Encoding", "chunked"}, {"Content-Length", "5"}}).error_status == 400);
    CHECK(request_with(Fields{{"Content-Length", "5"}, {"Transfer-Encoding", "chunked"}}).error_status == 400);
    CHECK(request_with(Fields{{"Content-Length", "0"}, {"Transfer-Encoding", ""}}).error_status == 400);
}

TEST_CASE("Transfer-Encoding in an HTTP/1.0 request is rejected") {
    CHECK(request_with(transfer_encoding("chunked"), HttpVersion::http10).error_status == 400);
}

TEST_CASE("HEAD, 1xx, 204 and 304 responses have no body regardless of their framing headers") {
    const auto fields = GENERATE(
        values<Fields>({Fields{}, Fields{{"Content-Length", "10"}}, Fields{{"Transfer-Encoding", "chunked"}}}));
    CHECK(describe_framing(response_with("HEAD", 200, fields)) == no_body);
    CHECK(describe_framing(response_with("HEAD", 500, fields)) == no_body);
    for (const int status : {100, 101, 102, 103, 199, 204, 304}) {
        INFO(status);
        CHECK(describe_framing(response_with("POST", status, fields)) == no_body);
    }
}

TEST_CASE("a response body is delimited by chunked encoding, Content-Length or connection close") {
    CHECK(describe_framing(response_with("POST", 200, transfer_encoding("chunked"))) == chunked);
    CHECK(describe_framing(response_with("POST", 200, content_length("12"))) == length(12));
    CHECK(describe_framing(response_with("POST", 200, content_length("0"))) == length(0));
    CHECK(describe_framing(response_with("POST", 200, Fields{})) == until_close);
    CHECK(describe_framing(response_with("GET", 404, Fields{}, HttpVersion::http10)) == until_close);
}

TEST_CASE("a response keeps only the first of its equal framing lines") {
    const auto lengths = response_with(
        "POST", 200,
        {{"Content-Length", "5"}, {"A", "5"}, {"content-length", "5"}, {"A", "5"}, {"Content-Length", "5"}});
    CHECK(describe_framing(lengths) == length(5));
    CHECK(lengths.fields == Fields{{"Content-Length", "5"}, {"A", "5"}, {"A", "5"}});

    const auto codings = response_with("POST", 200,
                                       {{"transfer-encoding", "Chunked"},
                                        {"Transfer-Encoding", "chunked"},
                                        {"A", "1"},
                                        {"Transfer-Encoding", "chunked"}});
    CHECK(describe_framing(codings) == chunked);
    CHECK(codings.fields == Fields{{"transfer-encoding", "Chunked"}, {"A", "1"}});
}

TEST_CASE("equal framing lines do not hide a conflicting line") {
    const auto fields = GENERATE(values<Fields>({
        Fields{{"Content-Length", "5"}, {"Content-Length", "5"}, {"Content-Length", "6"}},
        Fields{{"Content-Length", "5"}, {"Content-Length", "5"}, {"Transfer-Encoding", "chunked"}},
        Fields{{"Content-Length", "5, 5"}, {"Content-Length", "5, 5"}},
        Fields{{"Transfer-Encoding", "chunked"}, {"Transfer-Encoding", "chunked"}, {"Content-Length", "5"}},
        Fields{{"Transfer-Encoding", "chunked"}, {"Transfer-Encoding", "chunked"}, {"Transfer-Encoding", "gzip"}},
        Fields{{"Transfer-Encoding", "chunked"}, {"Transfer-Encoding", "gzip"}, {"Transfer-Encoding", "chunked"}},
    }));
    INFO(lines(fields));
    CHECK(response_with("POST", 200, fields).state == ParseState::bad_head);
}

TEST_CASE("ambiguous framing is rejected unless the response cannot have a body") {
    const auto fields = GENERATE(values<Fields>({
        Fields{{"Content-Length", "5"}, {"Content-Length", "6"}},
        Fields{{"Content-Length", "5"}, {"Content-Length", "05"}},
        Fields{{"Content-Length", "5, 6"}},
        Fields{{"Content-Length", "-1"}},
        Fields{{"Content-Length", "9223372036854775808"}},
        Fields{{"Content-Length", "0"}, {"Transfer-Encoding", "chunked"}},
        Fields{{"Content-Length", ""}},
        Fields{{"Transfer-Encoding", "gzip"}, {"Transfer-Encoding", "gzip"}},
        Fields{{"Transfer-Encoding", "gzip, chunked"}, {"Transfer-Encoding", "chunked"}},
        Fields{{"Transfer-Encoding", "chunked"}, {"Content-Length", "5"}},
        Fields{{"Transfer-Encoding", "gzip"}},
        Fields{{"Transfer-Encoding", "gzip, chunked"}},
        Fields{{"Transfer-Encoding", "chunked, chunked"}},
        Fields{{"Transfer-Encoding", ""}},
    }));
    INFO(lines(fields));
    CHECK(response_with("POST", 200, fields).state == ParseState::bad_head);
    CHECK(response_with("POST", 200, transfer_encoding("chunked"), HttpVersion::http10).state == ParseState::bad_head);
    for (const int status : {103, 200, 204, 304}) {
        const auto message = response_with(status == 200 ? "HEAD" : "POST", status, fields);
        CHECK(message.state == ParseState::complete);
        CHECK(message.fields == fields);
        CHECK(!message.length);
    }
}

TEST_CASE("keep-alive depends on the HTTP version and the Connection header") {
    struct Row {
        HttpVersion version;
        Fields fields;
        bool keep_alive;
    };
    const auto row = GENERATE(values<Row>({
        {HttpVersion::http11, Fields{}, true},
        {HttpVersion::http11, Fields{{"Connection", "close"}}, false},
        {HttpVersion::http11, Fields{{"connection", "CLOSE"}}, false},
        {HttpVersion::http11, Fields{{"Connection", "keep-alive"}}, true},
        {HttpVersion::http11, Fields{{"Connection", "keep-alive, close"}}, false},
        {HttpVersion::http11, Fields{{"Connection", "X-Foo ,\tclose"}}, false},
        {HttpVersion::http11, Fields{{"Connection", "X-Foo"}, {"Connection", "close"}}, false},
        {HttpVersion::http11, Fields{{"Connection", "closed"}}, true},
        {HttpVersion::http11, Fields{{"Connection", ""}}, true},
        {HttpVersion::http11, Fields{{"Proxy-Connection", "close"}}, true},
        {HttpVersion::http10, Fields{}, false},
        {HttpVersion::http10, Fields{{"Connection", "Keep-Alive"}}, true},
        {HttpVersion::http10, Fields{{"Connection", "keep-alive, close"}}, false},
        {HttpVersion::http10, Fields{{"Keep-Alive", "timeout=5"}}, false},
    }));
    INFO(row.fields.combined("Connection").value_or("(none)"));
    CHECK(keeps_alive(row.version, row.fields) == row.keep_alive);
}

}  // namespace http1_validate_test
