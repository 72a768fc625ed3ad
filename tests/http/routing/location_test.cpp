// Tests for resolving Location headers (RFC 3986, section 5.4) without sending credentials to another server.

#include "http/routing/location.hpp"
#include "support/catch.hpp"

namespace routing_location_test {

using oncegate::http::local_target;

namespace {

const std::vector<std::string> authorities{"api.example.com", "payments:9000"};

std::optional<std::string> target(std::string_view location) {
    return local_target(location, "/v1/payments?x=1", authorities);
}

}  // namespace

TEST_CASE("a relative Location is resolved against the request target") {
    CHECK(target("/v1/payments/17") == "/v1/payments/17");
    CHECK(target("payments/17") == "/v1/payments/17");
    CHECK(target("../v2/payments/17?full=1#top") == "/v2/payments/17?full=1");
    CHECK(target("?state=now") == "/v1/payments?state=now");
    CHECK(target("") == "/v1/payments?x=1");
    CHECK(target("#top") == "/v1/payments?x=1");
    CHECK(target("./a%2Fb") == "/v1/a%2Fb");
    CHECK(target("/a%2F..%2Fb/./c/../d") == "/a%2F..%2Fb/d");
    CHECK(target("../../../x") == "/x");
    CHECK(target("/x/.") == "/x/");
    CHECK(target("/x/..") == "/");
    CHECK(target("/a%2Fb?q=%20") == "/a%2Fb?q=%20");
}

TEST_CASE("an absolute Location is accepted if it points to the requested host or the upstream") {
    CHECK(target("http://api.example.com/v1/payments/17") == "/v1/payments/17");
    CHECK(target("https://API.example.com:443/v1/payments/17") == "/v1/payments/17");
    CHECK(target("http://payments:9000/17") == "/17");
    CHECK(target("//api.example.com/17") == "/17");
    CHECK(target("http://api.example.com") == "/");
}

TEST_CASE("an external or malformed Location is rejected") {
    CHECK(target("http://other.example.com/v1/payments/17") == std::nullopt);
    CHECK(target("http://api.example.com:8080/17") == std::nullopt);
    CHECK(target("//other.example.com/17") == std::nullopt);
    CHECK(target("http://api.example.com@other.example.com/17") == std::nullopt);
    CHECK(target("http://me@api.example.com/17") == std::nullopt);
    CHECK(target("ftp://api.example.com/17") == std::nullopt);
    CHECK(target("mailto:someone@example.com") == std::nullopt);
    CHECK(target("http:///17") == std::nullopt);
    CHECK(target("not a reference") == std::nullopt);
    CHECK(target("/line\r\nbreak") == std::nullopt);
}

TEST_CASE("an HTTPS redirect keeps the host, path and query of the request") {
    const auto location = [](const char* request_target, std::string_view host, std::uint16_t port = 443) {
        const oncegate::http::RequestHead head{
            "POST", request_target, oncegate::http::HttpVersion::http11, {{"Host", host}}};
        return oncegate::http::https_location(head, port).value_or("none");
    };
    CHECK(location("/a%20b?c", "api.example:8080") == "https://api.example/a%20b?c");
    CHECK(location("/", "[::1]:80", 8443) == "https://[::1]:8443/");
    CHECK(location("//evil.example/", "api.example") == "https://api.example//evil.example/");
    CHECK(location("http://api.example?a", "other.example") == "https://api.example/?a");
    CHECK(location("*", "api.example") == "none");
    CHECK(location("/", "") == "none");
    CHECK(location("/", "api.example@evil.example") == "none");
    CHECK(location("/", "evil.example/.api.example") == "none");
}

}  // namespace routing_location_test
