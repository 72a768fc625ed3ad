#include "config/addresses.hpp"

#include "support/catch.hpp"

namespace addresses_test {

using namespace oncegate::config;

TEST_CASE("a host name can start with an IPv4 address") {
    const auto server = parse_server("http://10.0.0.1.example:81").value();
    CHECK(server.host == "10.0.0.1.example");
    CHECK(server.port == 81);
    CHECK(is_http_url("https://10.0.0.1.example/docs?a=b"));
}

TEST_CASE("a malformed authority is rejected") {
    const std::string authority = GENERATE("", "a:", "a:080", "a:65616", "a:1:2", "a:1x", "[::1", "[::1]x", "[v1.a]",
                                           "[10.0.0.1]", "::1", "a%41", "u@a", "[", "[]", "a%");
    CAPTURE(authority);
    CHECK(parse_server("http://" + authority).has_error());
    CHECK_FALSE(is_host_with_port(authority));
}

TEST_CASE("only loopback binds are classified as loopback") {
    for (const auto* bind : {"127.0.0.2:1", "[::1]:1", "[0:0::1]:0"}) CHECK(parse_bind(bind).value().is_loopback());
    for (const auto* bind : {"*:1", ":1", "[::]:1", "10.0.0.1:1"}) CHECK_FALSE(parse_bind(bind).value().is_loopback());
}

}  // namespace addresses_test
