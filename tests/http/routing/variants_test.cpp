// Tests for the paths and hosts that servers and frameworks can read from a request.

#include "http/routing/variants.hpp"

#include <set>

#include "support/catch.hpp"

namespace routing_variants_test {

using namespace oncegate::http;

namespace {

using Strings = std::set<std::string>;

Strings paths(std::string_view path, const Fields& fields = {}) {
    const auto readings = path_readings(path, fields);
    REQUIRE(readings.has_value());
    return Strings(readings->begin(), readings->end());
}

Strings hosts(const char* target, Fields fields, bool is_trusted_peer = false) {
    const auto readings = host_readings({"POST", target, HttpVersion::http11, std::move(fields)}, is_trusted_peer);
    return Strings(readings.begin(), readings.end());
}

}  // namespace

TEST_CASE("the readings of a path include the path itself and what servers derive from it") {
    struct Row {
        std::string path, reading;
    };
    const auto row = GENERATE(values<Row>({
        {"/v1/%70ay", "/v1/pay"},
        {"/v1%2Fpay", "/v1/pay"},
        {"/v1/%70ay/a%2Fb", "/v1/pay/a%2Fb"},  // The server decodes everything except slashes.
        {"/x/%2e%2E/%70ay", "/%70ay"},         // The server decodes only dots.
        {"/v1\\pay", "/v1/pay"},
        {"/\\/host\\pay", "/pay"},  // The WHATWG URL standard reads a host.
        {"//host\\x/pay", "/pay"},  // Only a slash ends this authority (RFC 3986, section 3.2).
        {"//host", "/"},
        {"/a/b/c/./../../g", "/a/g"},  // RFC 3986, section 5.2.4.
        {"/v1///pay/", "/v1/pay/"},
        {"/v1;a=1/pay;b", "/v1/pay"},
        {"/pay;a/b", "/pay"},
        {"/pay%00a/b", "/pay"},
        {"/%20v1/pay%0A", "/v1/pay"},
        {"/order%C5%BF", "/orders"},
        {"/pay/.json", "/pay"},
        {"/x/..;a%5Cpay", "/pay"},
    }));
    const auto readings = paths(row.path);
    CAPTURE(row.path, readings);
    CHECK(readings.contains(row.path));
    CHECK(readings.contains(row.reading));
}

TEST_CASE("slashes are merged both before and after dot segments are resolved") {
    CHECK(paths("/a/b//../c") == Strings{"/a/b//../c", "/a/b/c", "/a/b/../c", "/a/c"});
}

TEST_CASE("case, suffixes, invalid escapes and double encoding add no readings") {
    for (const auto* path : {"/", "*", "/v1/Pay/", "/pay.json", "/.well-known", "/a%zz%7", "/%2570ay"})
        CHECK(paths(path) == Strings{path});
}

TEST_CASE("the last SCRIPT_NAME header adds the path that follows its value") {
    CHECK(paths("/a/b/pay", {{"SCRIPT_NAME", "/a"}}) == Strings{"/a/b/pay", "/b/pay"});
    CHECK(paths("/a/b/pay", {{"SCRIPT_NAME", "/a"}, {"script_name", "/b"}}) == Strings{"/a/b/pay", "/pay"});
    CHECK(paths("/a/b/pay", {{"SCRIPT_NAME", "/c"}}) == Strings{"/a/b/pay"});
    CHECK(paths("/a/b/pay", {{"SCRIPT_NAME", ""}}) == Strings{"/a/b/pay"});
}

TEST_CASE("the readings of a path are limited to 256 KiB") {
    // The readings are /NAME;x and /NAME. Each slash counts as nine bytes.
    constexpr std::size_t longest_name = (256 * 1024 - 2 * 9 - 2) / 2;
    CHECK(path_readings("/" + std::string(longest_name, 'a') + ";x", {}).has_value());
    CHECK_FALSE(path_readings("/" + std::string(longest_name + 1, 'a') + ";x", {}).has_value());
}

TEST_CASE("host readings are decoded and have no port, user information or trailing dot") {
    for (const auto* host : {"a.example", "a.example:8080", "a.example.", "%61.example"}) {
        INFO(host);
        CHECK(hosts("/pay", {{"Host", host}}) == Strings{"a.example"});
    }
    CHECK(hosts("/pay", {{"Host", "[::1]:80"}}) == Strings{"[::1]"});
    CHECK(hosts("//user:secret@a.example/pay", {}) == Strings{"a.example"});
}

TEST_CASE("hosts are read from the target and from every element of Forwarded") {
    CHECK(hosts("/pay", {}).empty());
    CHECK(hosts("http://a/pay", {}) == Strings{"a"});
    CHECK(hosts("/\\b/pay", {{"Host", "a"}}) == Strings{"a", "b"});
    CHECK(hosts("/pay?next=//b", {{"Host", "a"}}) == Strings{"a"});
    CHECK(hosts("/pay", {{"Forwarded", R"(for=_x;host=a, Host="b:80")"}, {"forwarded", "host=c"}}) ==
          Strings{"a", "b", "c"});
}

TEST_CASE("hosts are read from X-Forwarded-Host only if the peer is trusted") {
    const Fields fields{{"Host", "a"}, {"X-Forwarded-Host", "b, c:80"}};
    CHECK(hosts("/pay", fields, true) == Strings{"a", "b", "c"});
    CHECK(hosts("/pay", fields, false) == Strings{"a"});
}

TEST_CASE("lenient segments resolve dot segments unless the caller keeps them") {
    CHECK(lenient_segments("/a/./b/%2e%2e;x/C") == PathSegments{"a", "C"});
    CHECK(lenient_segments("/../../a") == PathSegments{"a"});
    CHECK(lenient_segments("/a/../b", DotSegments::keep) == PathSegments{"a", "..", "b"});
}

}  // namespace routing_variants_test
