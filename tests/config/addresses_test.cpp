#include "config/addresses.hpp"

#include "support/catch.hpp"

namespace addresses_test {

using namespace oncegate::config;

TEST_CASE("a host name can start with an IPv4 address") {
    const std::string host = GENERATE("10.0.0.1.example", "10.0.0.1.example.com", "10.0.0.1-a.example", "10.0.0.1x");
    CAPTURE(host);
    const auto server = parse_server("http://" + host + ":81").value();
    CHECK(server.host == host);
    CHECK(server.port == 81);
    CHECK(parse_service_url("https://" + host + "/check").value().server.host == host);
    CHECK(is_http_url("https://" + host + "/docs?a=b"));
    CHECK(is_host_with_port(host + ":81"));
    CHECK(parse_bind(host + ":81").has_error());
}

TEST_CASE("a port above 65535 does not wrap around") {
    const std::string host = GENERATE("example.com", "10.0.0.1", "[::1]");
    CHECK(parse_server("http://" + host + ":65535").value().port == 65'535);
    for (const auto* port : {":65536", ":65616", ":99999", ":131152", ":4294967376", ":18446744073709551696"}) {
        const auto authority = host + port;
        CAPTURE(authority);
        CHECK(parse_server("http://" + authority).has_error());
        CHECK(parse_service_url("http://" + authority + "/check").has_error());
        CHECK(parse_bind(authority).has_error());
        CHECK_FALSE(is_http_url("http://" + authority + "/docs"));
        CHECK_FALSE(is_host_with_port(authority));
    }
}

TEST_CASE("a malformed authority is rejected") {
    const std::string authority = GENERATE("", "a:", "a:080", "a:65616", "a:1:2", "a:1x", "[::1", "[::1]x", "[v1.a]",
                                           "[10.0.0.1]", "::1", "a%41", "u@a", "[", "[]", "a%");
    CAPTURE(authority);
    CHECK(parse_server("http://" + authority).has_error());
    CHECK_FALSE(is_host_with_port(authority));
}

TEST_CASE("parse_bind accepts IP and wildcard addresses with a port and rejects other input") {
    const auto parse_and_format = [](std::string_view text) {
        const auto address = parse_bind(text);
        return address ? address->host + " " + std::to_string(address->port) : "none";
    };
    CHECK(parse_and_format("0.0.0.0:8080") == "0.0.0.0 8080");
    CHECK(parse_and_format("127.0.0.1:0") == "127.0.0.1 0");
    CHECK(parse_and_format("[::1]:65535") == "::1 65535");
    CHECK(parse_and_format(":8080") == " 8080");
    CHECK(parse_and_format("*:8080") == " 8080");
    for (const char* invalid : {"", ":", "8080", "127.0.0.1", "127.0.0.1:", "127.0.0.1:x", "127.0.0.1:80x",
                                "127.0.0.1:65536", "127.0.0.1:-1", "127.0.0.1:+1", "::1:80", "[::1]", "[::1:80",
                                "[127.0.0.1]:80", "[]:80", "[*]:80", "host:80", "127.0.0.1.5:80", " 127.0.0.1:80"}) {
        INFO(invalid);
        CHECK(parse_and_format(invalid) == "none");
    }
}

}  // namespace addresses_test
