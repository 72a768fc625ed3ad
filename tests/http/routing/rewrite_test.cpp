// Tests for header rewriting in forwarded requests and responses (RFC 9110, section 7.6; RFC 7239).

#include "http/routing/rewrite.hpp"
#include "http/field_values.hpp"

#include "support/catch.hpp"

namespace routing_rewrite_test {

using namespace oncegate::http;

namespace {

constexpr std::string_view pseudonym = "oncegate-3f9a1c";
const Peer peer{"192.0.2.7", "http"};

RequestHead request(Fields fields, std::string_view target = "/p?q", std::string_view method = "POST") {
    RequestHead head;
    head.method = method;
    head.target = target;
    head.fields = std::move(fields);
    return head;
}

Fields upstream_fields(Fields fields, const Peer& sender = peer) {
    return for_upstream(request(std::move(fields)), sender, pseudonym).fields;
}

ResponseHead response(Fields fields) {
    ResponseHead head;
    head.status = 201;
    head.reason = "Custom";
    head.fields = std::move(fields);
    return head;
}

constexpr std::string_view now = "Mon, 30 Nov 2026 18:00:00 GMT";
constexpr std::string_view earlier = "Mon, 30 Nov 2026 12:00:00 GMT";

Fields client_fields(Fields fields) { return for_client(response(std::move(fields)), now).fields; }

}  // namespace

TEST_CASE("protected end-to-end fields are forwarded even if Connection lists them") {
    const auto fields = upstream_fields(Fields{
        {"Host", "a"},
        {"Connection", "Host, Via, Forwarded, X-Forwarded-For, X-Forwarded-Proto, X-Forwarded-Host, Cache-Control"},
        {"X-Forwarded-For", "198.51.100.1"},
        {"Cache-Control", "no-transform"}});
    CHECK(fields.find("Host") == "a");
    CHECK(fields.find("X-Forwarded-For") == "198.51.100.1, 192.0.2.7");
    CHECK(fields.find("Cache-Control") == "no-transform");
}

TEST_CASE("a forwarded request preserves end-to-end fields in order and drops hop-by-hop fields") {
    const auto fields = upstream_fields(Fields{{"host", "api.example.com"},
                                               {"Connection", "keep-alive, X-Foo"},
                                               {"X-Foo", "1"},
                                               {"Keep-Alive", "timeout=5"},
                                               {"Authorization", "Bearer t"},
                                               {"TE", "trailers"},
                                               {"Idempotency-Key", "\"k\";p=1"},
                                               {"Transfer-Encoding", "chunked"},
                                               {"Upgrade", "websocket"},
                                               {"Expect", "100-continue"},
                                               {"Proxy-Authorization", "Basic x"},
                                               {"X-Repeat", "1"},
                                               {"content-TYPE", "application/json"},
                                               {"x-repeat", "2"},
                                               {"CDN-Loop", "other"}});
    const Fields expected{
        {"host", "api.example.com"}, {"Authorization", "Bearer t"},        {"Idempotency-Key", "\"k\";p=1"},
        {"X-Repeat", "1"},           {"content-TYPE", "application/json"}, {"x-repeat", "2"},
        {"CDN-Loop", "other"}};
    REQUIRE(fields.size() >= expected.size());
    for (std::size_t i = 0; i < expected.size(); ++i) CHECK(fields[i] == expected[i]);
    CHECK(!fields.contains("Content-Length"));
    CHECK(!upstream_fields(Fields{{"Host", "a"}, {"Content-Length", "5"}}).contains("Content-Length"));
}

TEST_CASE("proxy-only fields are stripped from client requests") {
    const auto fields = upstream_fields(Fields{
        {"Host", "a"}, {"Idempotency-Attempt", "9"}, {"idempotency-operation", "forged"}, {"Idempotency-Key", "k"}});
    CHECK(!fields.contains("Idempotency-Attempt"));
    CHECK(!fields.contains("Idempotency-Operation"));
    CHECK(fields.find("Idempotency-Key") == "k");
}

TEST_CASE("the method and target are forwarded unchanged") {
    const auto head = for_upstream(request(Fields{{"Host", "a"}}, "/a/%7Eb/../c//d?x=%20&y", "PATCH"), peer, pseudonym);
    CHECK(head.method == "PATCH");
    CHECK(head.target == "/a/%7Eb/../c//d?x=%20&y");
}

TEST_CASE("an absolute-form target becomes origin-form and its authority replaces Host") {
    const auto head =
        for_upstream(request(Fields{{"A", "b"}, {"hOst", "two.example"}, {"C", "d"}}, "http://one.example:81/x//y?z"),
                     peer, pseudonym);
    CHECK(head.target == "/x//y?z");
    CHECK(head.fields[1] == FieldView{"hOst", "one.example:81"});
    CHECK(head.fields.find("X-Forwarded-Host") == "one.example:81");
    CHECK(for_upstream(request(Fields{{"Host", "a"}}, "http://one.example"), peer, pseudonym).target == "/");
    CHECK(for_upstream(request(Fields{{"Host", "a"}}, "http://one.example?q"), peer, pseudonym).target == "/?q");
    CHECK(for_upstream(request(Fields{{"Host", "a"}}, "http://one.example", "OPTIONS"), peer, pseudonym).target == "*");
    CHECK(for_upstream(request(Fields{{"Host", "a"}}, "http://one.example/", "OPTIONS"), peer, pseudonym).target ==
          "/");
    CHECK(for_upstream(request(Fields{{"Host", "a"}}, "*", "OPTIONS"), peer, pseudonym).target == "*");
}

TEST_CASE("the received HTTP version and the proxy's pseudonym are appended to Via") {
    CHECK(upstream_fields(Fields{{"Host", "a"}}).find("Via") == "1.1 oncegate-3f9a1c");
    CHECK(upstream_fields(Fields{{"Host", "a"}, {"Via", "1.0 fred"}}).combined("Via") ==
          "1.0 fred, 1.1 oncegate-3f9a1c");
    auto http10_request = request(Fields{{"Host", "a"}});
    http10_request.version = HttpVersion::http10;
    CHECK(for_upstream(http10_request, peer, pseudonym).fields.find("Via") == "1.0 oncegate-3f9a1c");
    CHECK(for_upstream(http10_request, peer, pseudonym).version == HttpVersion::http11);
}

TEST_CASE("a loop is detected if Via already contains the proxy's pseudonym") {
    const auto is_loop = [](std::string_view via) { return has_via_loop(Fields{{"Via", via}}, pseudonym); };
    CHECK(is_loop("1.1 oncegate-3f9a1c"));
    CHECK(is_loop("1.0 fred, HTTP/1.1 OnceGate-3F9A1C (a comment)"));
    CHECK(is_loop("1.0 fred (a, b), 1.1 oncegate-3f9a1c"));
    CHECK(is_loop("1.0 fred (a (nested, \\) ,) b),1.1\toncegate-3f9a1c"));
    CHECK(has_via_loop(Fields{{"Via", "1.1 a"}, {"via", "1.1 oncegate-3f9a1c"}}, pseudonym));
    CHECK(!is_loop("1.1 oncegate-3f9a1d"));
    CHECK(!is_loop("1.1 oncegate-3f9a1c0"));
    CHECK(!is_loop("1.1 fred (1.1 oncegate-3f9a1c)"));
    CHECK(!is_loop("1.1 fred (x, 1.1 oncegate-3f9a1c)"));
    CHECK(!is_loop("oncegate-3f9a1c"));
    CHECK(!is_loop(""));
    CHECK(!is_loop(",,"));
    CHECK(!has_via_loop(Fields{{"X-Via", "1.1 oncegate-3f9a1c"}}, pseudonym));
}

TEST_CASE("X-Forwarded fields report the client address, scheme and requested host") {
    const auto fields = upstream_fields(Fields{{"Host", "api.example.com:8080"}}, Peer{"192.0.2.7", "https"});
    CHECK(fields.find("X-Forwarded-For") == "192.0.2.7");
    CHECK(fields.find("X-Forwarded-Proto") == "https");
    CHECK(fields.find("X-Forwarded-Host") == "api.example.com:8080");
}

TEST_CASE("for an untrusted peer, X-Forwarded-For is extended and the scheme and host are overwritten") {
    const auto fields = upstream_fields(Fields{{"Host", "inner"},
                                               {"x-forwarded-for", "198.51.100.1"},
                                               {"X-Forwarded-For", "198.51.100.2"},
                                               {"X-Forwarded-Proto", "https"},
                                               {"X-Forwarded-Host", "outer"}});
    CHECK(fields.count("X-Forwarded-For") == 1);
    CHECK(fields.find("X-Forwarded-For") == "198.51.100.1, 198.51.100.2, 192.0.2.7");
    CHECK(fields.combined("X-Forwarded-Proto") == "http");  // The untrusted value is discarded.
    CHECK(fields.combined("X-Forwarded-Host") == "inner");
}

TEST_CASE("valid X-Forwarded-Proto and X-Forwarded-Host values from a trusted proxy are preserved") {
    struct Row {
        std::string_view proto;
        std::string_view host;
        std::string_view expected_proto;
        std::string_view expected_host;
    };
    const auto row = GENERATE(values<Row>({
        {"https", "outer", "https", "outer"},
        {"https, http", "outer:8443, inner", "https, http", "outer:8443, inner"},
        {"HTTP", "[2001:db8::1]", "HTTP", "[2001:db8::1]"},
        {"wss", "outer", "wss", "outer"},
        {"gopher", "outer", "http", "outer"},
        {"", "", "http", "inner"},
        {",https", "a b", "http", "inner"},
        {"https", "user@outer", "https", "inner"},
    }));
    const Fields received{{"Host", "inner"}, {"X-Forwarded-Proto", row.proto}, {"X-Forwarded-Host", row.host}};
    const auto fields = upstream_fields(received, Peer{"10.0.0.1", "http", Peer::Trust::trusted});
    CHECK(fields.combined("X-Forwarded-Proto") == row.expected_proto);
    CHECK(fields.combined("X-Forwarded-Host") == row.expected_host);
    CHECK(fields.find("X-Forwarded-For") == "10.0.0.1");
    const auto defaults = upstream_fields(Fields{{"Host", "inner"}}, Peer{"10.0.0.1", "https", Peer::Trust::trusted});
    CHECK(defaults.find("X-Forwarded-Proto") == "https");
    CHECK(defaults.find("X-Forwarded-Host") == "inner");
}

TEST_CASE("a peer without an address is appended to X-Forwarded-For as unknown") {
    CHECK(upstream_fields(Fields{{"Host", "a"}, {"X-Forwarded-For", "198.51.100.1"}}, Peer{}).find("X-Forwarded-For") ==
          "198.51.100.1, unknown");
    CHECK(upstream_fields(Fields{{"Host", "a"}, {"X-Forwarded-For", ""}}).find("X-Forwarded-For") == "192.0.2.7");
}

TEST_CASE("a forwarding rule can preserve, replace or omit Host") {
    const auto received = request(Fields{{"A", "b"}, {"host", "api.example.com"}, {"C", "d"}});
    const auto with_host = [&](std::optional<std::string_view> host) {
        return for_upstream(received, peer, pseudonym, {host, Upgrade::drop}).fields;
    };
    CHECK(with_host(std::nullopt)[1] == FieldView{"host", "api.example.com"});
    CHECK(with_host("internal:9000")[1] == FieldView{"host", "internal:9000"});
    CHECK(with_host("internal:9000").count("Host") == 1);
    CHECK(with_host("internal:9000").find("X-Forwarded-Host") == "api.example.com");
    CHECK(with_host("internal:9000").find("Forwarded") == "for=192.0.2.7;host=api.example.com;proto=http");
    CHECK_FALSE(with_host("").contains("Host"));
    CHECK(with_host("").find("X-Forwarded-Host") == "api.example.com");
    CHECK(for_upstream(request(Fields{}), peer, pseudonym, {"internal", Upgrade::drop}).fields.find("Host") ==
          "internal");
    CHECK_FALSE(for_upstream(request(Fields{}), peer, pseudonym, {"", Upgrade::drop}).fields.contains("Host"));
}

TEST_CASE("the proxy appends exactly one element to the Forwarded header") {
    struct Row {
        Peer sender;
        std::string_view host;
        std::string_view element;
    };
    const auto row = GENERATE(values<Row>({
        {{"192.0.2.7", "http"}, "example.com", "for=192.0.2.7;host=example.com;proto=http"},
        {{"2001:db8::1", "https"}, "example.com", "for=\"[2001:db8::1]\";host=example.com;proto=https"},
        {{"192.0.2.7", "http"}, "example.com:8080", "for=192.0.2.7;host=\"example.com:8080\";proto=http"},
        {{"192.0.2.7", "http"}, "[::1]", "for=192.0.2.7;host=\"[::1]\";proto=http"},
        {{"", "http"}, "example.com", "for=unknown;host=example.com;proto=http"},
    }));
    CHECK(upstream_fields(Fields{{"Host", row.host}}, row.sender).find("Forwarded") == row.element);
    CHECK(upstream_fields(Fields{{"Forwarded", "for=\"_a,b\""}, {"Host", row.host}, {"forwarded", "for=x"}}, row.sender)
              .combined("Forwarded") == "for=\"_a,b\", for=x, " + std::string(row.element));
}

TEST_CASE("forwarding headers omit the host if the request has no Host header") {
    const auto fields = upstream_fields(Fields{{"A", "b"}});
    CHECK(!fields.contains("X-Forwarded-Host"));
    CHECK(fields.find("Forwarded") == "for=192.0.2.7;proto=http");
}

TEST_CASE("Max-Forwards is decremented only for OPTIONS") {
    const auto hops = [](std::string_view method, std::string_view value) {
        return std::string(
            *for_upstream(request(Fields{{"Host", "a"}, {"Max-Forwards", value}}, "/", method), peer, pseudonym)
                 .fields.find("Max-Forwards"));
    };
    CHECK(hops("OPTIONS", "3") == "2");
    CHECK(hops("OPTIONS", "1") == "0");
    CHECK(hops("OPTIONS", "x") == "x");
    CHECK(hops("OPTIONS", "0") == "0");
    CHECK(hops("OPTIONS", "99999999999999") == "999999999");  // the maximum supported value
    CHECK(hops("POST", "3") == "3");
}

TEST_CASE("a forwarded response preserves field order and drops hop-by-hop and internal fields") {
    const auto head = for_client(response(Fields{{"Set-Cookie", "a=1"},
                                                 {"Connection", "close, X-Hop"},
                                                 {"X-Hop", "1"},
                                                 {"content-TYPE", "text/plain"},
                                                 {"Date", earlier},
                                                 {"Content-Length", "5"},
                                                 {"Transfer-Encoding", "chunked"},
                                                 {"Keep-Alive", "timeout=5"},
                                                 {"Idempotency-Outcome", "free"},
                                                 {"Idempotent-Replayed", "true"},
                                                 {"x-should-retry", "true"},
                                                 {"set-cookie", "b=\xE9"},
                                                 {"Trailer", "X"},
                                                 {"X-Empty", ""}}),
                                 now);
    CHECK(head.status == 201);
    CHECK(head.reason == "Custom");
    CHECK(head.fields == Fields{{"Set-Cookie", "a=1"},
                                {"content-TYPE", "text/plain"},
                                {"Date", earlier},
                                {"Content-Length", "5"},
                                {"Idempotent-Replayed", "true"},
                                {"x-should-retry", "true"},
                                {"set-cookie", "b=\xE9"},
                                {"X-Empty", ""}});
}

TEST_CASE("Date is added to a forwarded response if it is missing") {
    CHECK(client_fields(Fields{{"A", "b"}}) == Fields{{"A", "b"}, {"Date", now}});
    CHECK(client_fields(Fields{{"date", earlier}}) == Fields{{"date", earlier}});
    CHECK(client_fields(Fields{{"Connection", "Date"}, {"Date", earlier}}) == Fields{{"Date", now}});
}

TEST_CASE("an HTTP date is an IMF-fixdate") {
    CHECK(http_date(784111777) == "Sun, 06 Nov 1994 08:49:37 GMT");  // the example of RFC 9110 section 5.6.7
    CHECK(http_date(0) == "Thu, 01 Jan 1970 00:00:00 GMT");
    CHECK(http_date(951782400) == "Tue, 29 Feb 2000 00:00:00 GMT");
    CHECK(http_date(4102444799) == "Thu, 31 Dec 2099 23:59:59 GMT");
    CHECK(http_date(-1) == "Wed, 31 Dec 1969 23:59:59 GMT");
}

TEST_CASE("control and authentication fields are removed from trailers") {
    const Fields received{
        {"X-Checksum", "1"},           {"Idempotency-Attempt", "3"},   {"idempotency-outcome", "free"},
        {"Connection", "close"},       {"X-Forwarded-For", "1.1.1.1"}, {"Authorization", "x"},
        {"Transfer-Encoding", "gzip"}, {"Server-Timing", "a"}};
    CHECK(forwarded_trailers(received) == Fields{{"X-Checksum", "1"}, {"Server-Timing", "a"}});
}

TEST_CASE("fields forbidden by RFC 9110 section 6.5.1 are removed from trailers") {
    for (const auto* name : {"Content-Length",
                             "Content-Type",
                             "Content-Encoding",
                             "Content-Range",
                             "Cache-Control",
                             "Age",
                             "Expires",
                             "Date",
                             "Location",
                             "Retry-After",
                             "Vary",
                             "Warning",
                             "WWW-Authenticate",
                             "Proxy-Authenticate",
                             "TE",
                             "Trailer",
                             "Host",
                             "Range",
                             "If-Match",
                             "If-None-Match",
                             "If-Modified-Since",
                             "If-Unmodified-Since",
                             "If-Range",
                             "Max-Forwards",
                             "Set-Cookie",
                             "Expect",
                             "Connection"}) {
        INFO(name);
        CHECK(forwarded_trailers(Fields{{name, "x"}, {"Server-Timing", "a"}}) == Fields{{"Server-Timing", "a"}});
    }
}

TEST_CASE("a trailer listed in Connection is not forwarded") {
    const Fields head{{"Connection", "close, x-checksum"}};
    CHECK(forwarded_trailers(Fields{{"X-Checksum", "1"}, {"Server-Timing", "a"}}, head) ==
          Fields{{"Server-Timing", "a"}});
}

TEST_CASE("Idempotency-Key is forwarded even if Connection lists it") {
    RequestHead received;
    received.method = "POST";
    received.target = "/";
    received.fields = {
        {"Host", "a"}, {"Connection", "Idempotency-Key, X-Hop"}, {"Idempotency-Key", "k"}, {"X-Hop", "1"}};
    const auto head = for_upstream(received, Peer{"127.0.0.1", "http"}, "p");
    CHECK(head.fields.find("Idempotency-Key") == "k");
    CHECK_FALSE(head.fields.contains("X-Hop"));
}

TEST_CASE("a malformed Forwarded header is replaced with the proxy's element") {
    const auto forwarded = [](std::string_view received) {
        return std::string(*upstream_fields(Fields{{"Host", "a"}, {"Forwarded", received}}).find("Forwarded"));
    };
    CHECK(forwarded("for=9.9.9.9;by=\"") == forwarded(""));
    CHECK(forwarded("for=9.9.9.9").starts_with("for=9.9.9.9, for="));
}

TEST_CASE("an unclosed comment in Via does not prevent loop detection") {
    CHECK(has_via_loop(Fields{{"Via", "1.1 x (, 1.1 oncegate-3f9a1c"}}, pseudonym));
    CHECK(!has_via_loop(Fields{{"Via", "1.1 x (1.1 oncegate-3f9a1c, really)"}}, pseudonym));
}

TEST_CASE("reserved fields are removed in every spelling, and other fields remain") {
    const Fields others{{"Idempotency-Key", "k"}, {"X_Request_Id", "1"}};
    for (const auto* name :
         {"IDEMPOTENCY_ATTEMPT", "Idempotency.Operation", "X_Forwarded_For", "X-Forwarded_Host", "X.Forwarded.Proto"}) {
        INFO(name);
        auto fields = others;
        fields.add(name, "forged");
        CHECK_FALSE(upstream_fields(fields).contains(name));
        remove_reserved_fields(fields);
        CHECK(fields == others);
    }
}

}  // namespace routing_rewrite_test
